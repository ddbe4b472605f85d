"""What the user has written: the Compose files, and the project that they describe."""
