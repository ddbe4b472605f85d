"""A project's lock on a Docker host, and what its container does for rosterctl."""
