"""Waiting in steps that are short compared with the measured times.

`testbed.polling` cannot serve here: it saves CPU time with pauses of up to 100 ms, which would become the figures.
"""

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

POLL_S = 0.005
FINE_S = 0.001
"""The interval for measurements of a few milliseconds."""

WITHIN_S = 30.0
_PRECISION = 0.01
"""In a long wait, a step is this share of the time so far, which leaves the CPU to the measured programs."""


def until[Found](
    condition: Callable[[], Found | None], what: str, within_s: float = WITHIN_S, every_s: float = POLL_S
) -> Found:
    """Poll the condition until its result is true, and return the result; TimeoutError if it is not in time."""
    began_at = time.monotonic()
    while True:
        if found := condition():
            return found
        waited_s = time.monotonic() - began_at
        if waited_s > within_s:
            raise TimeoutError(f"waited {within_s:g} s for {what}")
        time.sleep(max(every_s, _PRECISION * waited_s))


def wait_until(moment: float) -> None:
    """Sleep until this time of the monotonic clock."""
    time.sleep(max(0.0, moment - time.monotonic()))
