"""A time limit for one run, so that a contender that hangs does not hold up the others. It works in the main thread."""

import signal
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, NoReturn

import psutil

if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import FrameType

GRACE_S = 45.0
"""How long a run that is out of time may take to stop its processes by itself."""

_KILLED_S = 5.0


class OutOfTime(KeyboardInterrupt):
    """A run has reached its limit. Like Ctrl-C, this passes every `except Exception` of the run."""


@contextmanager
def time_limit(limit_s: float, grace_s: float = GRACE_S) -> Iterator[None]:
    """Raise OutOfTime in the body at the limit, and again after each grace period if its clean-up hangs too.

    Processes that the body has started and not stopped are killed at the end.
    """
    earlier = _descendants()

    def interrupt(_number: int, _frame: FrameType | None) -> NoReturn:
        raise OutOfTime(f"stopped at its time limit of {limit_s:g} s")

    handler = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, limit_s, grace_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, handler)
        _kill(_descendants() - earlier)


@contextmanager
def not_counted() -> Iterator[None]:
    """Stop the clock for a download or a build, which only the first run needs, and which has a limit of its own."""
    left_s, grace_s = signal.setitimer(signal.ITIMER_REAL, 0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, left_s, grace_s)


def _descendants() -> set[psutil.Process]:
    return set(psutil.Process().children(recursive=True))


def _kill(processes: set[psutil.Process]) -> None:
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            process.kill()
    psutil.wait_procs(processes, _KILLED_S)
