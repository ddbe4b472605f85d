"""Decides what a command will do, and what stands in its way. Pure."""
