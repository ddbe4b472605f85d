"""What a new HAProxy process keeps of the old one. `state` has the table of it."""
