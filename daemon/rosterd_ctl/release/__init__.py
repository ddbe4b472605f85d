"""Releases: their plan, their rollout, and their history."""
