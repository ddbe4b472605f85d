"""Shortens the log of a failed container, which has its crash once for each restart. Pure."""

import re
from typing import Final

READ_LINES: Final = 300
SHOWN_LINES: Final = 30
WITHOUT_REPEATS: Final = "(without repeats)"

_ENTRY: Final = re.compile(r"^.*(?:\n[ \t].*)*", re.MULTILINE)
"""A line with the indented ones below it, such as a stack trace."""
_TIME_OR_PID: Final = re.compile(r"\d\d:\d\d:\d\d[\d.,]*|\[\d+\]|pid:? ?\d+|0x[0-9a-f]+|\b1\d{9}[\d.]*")


def gist(text: str) -> str:
    """Return a text without what differs between two runs of one program."""
    return _TIME_OR_PID.sub("", text)


def excerpt(log: str) -> list[str]:
    """Return the last lines of a log. Of an entry that is repeated, only the last time is kept."""
    entries = _ENTRY.findall(log.rstrip())
    last_places = {gist(entry): place for place, entry in enumerate(entries)}
    lines = [line for place in sorted(last_places.values()) for line in entries[place].splitlines()]
    note = [WITHOUT_REPEATS] if len(last_places) < len(entries) else []
    return [*note, *lines[-SHOWN_LINES:]] or ["(none)"]
