"""`rosterd apply`: installs an edit of the settings' folder, and takes it back if the balancer stops serving.

`command` has the sequence. `edit` reads and writes the files, `trial` validates them, `live` talks to the running
balancer, `serving` judges its backends, and `checked_port` lets keepalived follow a `bind` line.
"""
