"""The promise that an upgrade breaks nothing, tested against the real releases from the git history."""
