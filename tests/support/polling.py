"""Waiting in a test that blocks; `waiting` has the same for an event loop."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

POLL_S = 0.02
WITHIN_S = 90.0
"""The limit of every wait: most conditions hold within a moment, but a busy machine may need long."""

T = TypeVar("T")


def until(
    condition: Callable[[], T],
    what: str,
    within: float = WITHIN_S,
    *,
    details: Callable[[], str] = str,
    every_s: float = POLL_S,
) -> T:
    """Evaluate the condition until it is true, and return its result; `details` is added to the message of a failure.

    Raises:
        TimeoutError: the condition did not hold within this time.
    """
    give_up_at = time.monotonic() + within
    while not (found := condition()):
        if time.monotonic() > give_up_at:
            raise TimeoutError(f"waited {within:g} s for {what}\n{details()}".rstrip())
        time.sleep(every_s)
    return found


def throughout(condition: Callable[[], bool], seconds: float, what: str) -> None:
    """Check all the time that the condition holds, at least once; for events that must not happen."""
    end = time.monotonic() + seconds
    while True:
        assert condition(), f"does not hold any more: {what}"
        if time.monotonic() >= end:
            return
        time.sleep(POLL_S)
