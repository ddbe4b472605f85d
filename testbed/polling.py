"""Waiting in a test that blocks; `waiting` has the same for an event loop."""

import time
from collections.abc import Callable

POLL_S = 0.02
MAX_REST_S = 0.1
WITHIN_S = 90.0
"""The limit of every wait: most conditions hold within a moment, but a busy machine may need long."""


def until[T](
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
    began_at = time.monotonic()
    while True:
        cpu_before_s = time.thread_time()
        if found := condition():
            return found
        waited_s = time.monotonic() - began_at
        if waited_s > within:
            raise TimeoutError(f"waited {within:g} s for {what}\n{details()}".rstrip())
        time.sleep(max(every_s, _rest_s(time.thread_time() - cpu_before_s, waited_s)))


def _rest_s(cpu_s: float, waited_s: float) -> float:
    """Return the pause before the next poll, which grows with the cost of the condition and the length of the wait.

    Polls take the CPU from the programs that they wait for, which also have to respond to each.
    """
    return min(max(30 * cpu_s, waited_s / 10), MAX_REST_S)


def throughout(condition: Callable[[], bool], seconds: float, what: str) -> None:
    """Check all the time that the condition holds, at least once; for events that must not happen."""
    end = time.monotonic() + seconds
    while True:
        assert condition(), f"does not hold any more: {what}"
        if time.monotonic() >= end:
            return
        time.sleep(POLL_S)
