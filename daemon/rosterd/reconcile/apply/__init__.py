"""The last stage of a pass: sends commands, writes the file and reloads. Start at `stage.py`."""
