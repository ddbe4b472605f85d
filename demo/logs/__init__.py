"""Shows the logs of all nodes of a cluster together: `lines` for local processes, `collected` for containers."""
