"""The loop's log events and metrics."""
