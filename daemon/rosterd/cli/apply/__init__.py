"""`rosterd apply`: installs an edit of the settings' folder, and takes it back if HAProxy cannot deliver with it.

| module | job |
|---|---|
| `command`, `output` | the sequence, and what it prints |
| `edit`, `diff` | reads, compares and writes the files |
| `record`, `store` | which files an edit deletes; what stays on the disk between runs |
| `trial` | validates the edited folder |
| `mistakes` | what refuses an edit before it is installed |
| `live_edit`, `live` | installs, judges and restores; talks to the daemon and to HAProxy |
| `serving`, `traffic`, `expected` | judge by health checks, by counters, and by the operator's URLs |
| `checked_port` | lets keepalived follow a `bind` line |
"""
