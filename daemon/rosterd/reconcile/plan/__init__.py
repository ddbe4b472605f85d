"""The third stage of a pass: compares the desired state with HAProxy. Start at `stage.py`; all else here is pure."""
