"""The first stage of a pass: reads HAProxy and edited files. Start at `stage.py`."""
