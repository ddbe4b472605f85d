"""Carries out the plan of a release, and makes the hosts converge on its outcome."""
