"""Tests of the whole daemon that wait for drains, back-offs, Serf's failure detection and other slow things."""
