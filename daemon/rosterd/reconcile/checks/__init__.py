"""The health checks that the daemon makes or judges itself, where those of HAProxy do not tell."""
