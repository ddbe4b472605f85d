"""The times of `--since` and `--until`, as Compose reads them. Pure."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

_SECONDS_IN: Final = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86400}
_NUMBER: Final = r"\d+(?:\.\d+)?"
_PART: Final = f"({_NUMBER})({'|'.join(_SECONDS_IN)})"
_EARLIEST: Final = datetime.fromtimestamp(1, UTC)
"""Docker takes 0 for no limit."""


def format_timestamp(moment: datetime) -> str:
    """Write a time as Docker does before a line. Such stamps compare as text."""
    return f"{max(moment, _EARLIEST).astimezone(UTC):%Y-%m-%dT%H:%M:%S.%f}000Z"


def parse_timestamp(text: str, now: datetime) -> str:
    """Read an age, a Unix time or a date, which is local unless it names a zone. Raises ValueError."""
    try:
        if re.fullmatch(f"(?:{_PART})+", text):
            age_s = sum(float(count) * _SECONDS_IN[unit] for count, unit in re.findall(_PART, text))
            return format_timestamp(now - timedelta(seconds=age_s))
        if re.fullmatch(_NUMBER, text):
            return format_timestamp(datetime.fromtimestamp(float(text), UTC))
        return format_timestamp(datetime.fromisoformat(text).astimezone())
    except ValueError, OverflowError, OSError:
        raise ValueError(
            f"{text!r} is no time: write an age such as 90m or 24h, or a time such as 2026-01-02T13:23:37Z"
        ) from None
