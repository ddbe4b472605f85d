"""Messages about problems, and the heartbeat. The daemon imports this package only if the settings have `[notify]`.

Pure modules decide. From the `evidence`, `findings` takes what is wrong, `endings` what has become of a problem, and
`situation` whether clients are served. `incidents` decides what is news, `outbox` what each receiver has yet to get,
and `wording` the text.

`messenger` owns their state, which `store` keeps for the next start. `receivers` reads the URLs. `sender` starts a
`sender_process` for each message, and only that process loads Apprise.
"""
