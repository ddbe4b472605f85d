"""The command `rosterctl`, which sets up Docker hosts and releases Compose projects on them. README.md has the map."""
