"""`make bench`: rosterd and its alternatives, measured with real Serf agents, real proxies and counted requests.

The flow: `__main__` reads the `options`. A scenario (`scenarios/`) starts each contender (`contenders/`) on a cluster
(`cluster`, observed by `watcher`) under load (`children` and `generator`), and calculates `figures` from the samples.
Each run has a `time_limit`. `report` prints the figures, `goals` judges them, and `page` writes a selection into
`docs/project/benchmark.md`. The scenarios with containers run on a `docker_host`.
"""
