"""What a plan refuses, asks, warns of and notes. `kinds.py` has the table, and a check only yields its findings."""
