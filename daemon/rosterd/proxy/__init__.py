"""HAProxy: its runtime and master sockets, its configuration file, and the checks before a reload."""
