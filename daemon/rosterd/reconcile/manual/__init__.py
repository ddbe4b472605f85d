"""Manual states. `states.py` is their owner, and the only user of the three stores beside it."""
