"""The one line that `status --check` prints for a monitoring system."""

from __future__ import annotations


def monitoring_line(word: str, text: str) -> str:
    """Return the line. Nagios takes all that follows a `|` for performance data, so that becomes an escape."""
    return f"{word}: {' '.join(text.split())}".replace("|", r"\u007c")
