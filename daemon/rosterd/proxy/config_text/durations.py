"""Reads a time as HAProxy's configuration writes it. Pure."""

import re
from typing import Final

_DURATION: Final = re.compile(r"([0-9]{1,12})(us|ms|s|m|h|d|)")
_MICROSECONDS: Final = {
    "us": 1,
    "ms": 10**3,
    "": 10**3,
    "s": 10**6,
    "m": 60 * 10**6,
    "h": 3600 * 10**6,
    "d": 86400 * 10**6,
}


def seconds_of(duration: str) -> float | None:
    """Return 2.0 for `2s` and for `2000`; None for anything that is no time, such as a variable."""
    found = _DURATION.fullmatch(duration)
    return int(found[1]) * _MICROSECONDS[found[2]] / 10**6 if found else None
