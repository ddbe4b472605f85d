"""The second stage of a pass: finds the desired state. Start at `stage.py`."""
