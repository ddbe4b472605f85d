"""`make bench`: rosterd and its alternatives, measured with real Serf agents, real proxies and counted requests.

The flow: `__main__` reads the `options`. A scenario (`scenarios/`) starts each contender (`contenders/`) on a cluster
(`cluster`, observed by `watcher`) under load (`children` and `generator`), and calculates `figures` from the samples.
`report` prints them, and `page` writes a selection, and the `goals`, into `docs/bench.md`.
"""
