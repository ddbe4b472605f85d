"""Waits for a condition. Every loop of rosterctl that sleeps is this one."""

import time
from collections.abc import Callable
from typing import Final

POLL_S: Final = 0.25


def wait_until(condition: Callable[[], bool], *, limit_s: float | None, poll_s: float = POLL_S) -> bool:
    """Call `condition` until it holds, and return whether it did within the limit. It is called at least once."""
    began_at = time.monotonic()
    while not condition():
        if limit_s is not None and time.monotonic() >= began_at + limit_s:
            return False
        time.sleep(poll_s)
    return True
