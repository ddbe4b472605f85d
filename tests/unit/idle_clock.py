"""The clock of the unit tests that are coroutines: neither slow work nor a stall of the machine takes time on it."""

import asyncio
import selectors
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from itertools import count

import pytest

LONGEST_WAIT_S = 0.02
"""The most that one wait counts, however long the process has stood still in it. A longer wait is split."""

LONGEST_TURN_S = 0.0001
"""The most that the work of one turn counts. It has to count, or a task that polls would hold up all timers."""

READING_S = 1e-7
"""What each reading counts, so that no two are equal."""

Ready = list[tuple[selectors.SelectorKey, int]]


class IdleClock:
    """Monotonic seconds that pass while the event loop's thread waits, and hardly while it works.

    So a deadline passes only if the loop has nothing else to do. A wait for a thread or a process does count.
    """

    def __init__(self, select: Callable[[float], Ready]) -> None:
        self._select = select
        self._sleep = time.sleep
        self._thread = threading.current_thread()
        self._now = time.monotonic()
        self._readings = count()
        self._woken_at = time.perf_counter()

    def monotonic(self) -> float:
        """Return the time."""
        return self._now + next(self._readings) * READING_S

    def select(self, timeout: float | None) -> Ready:
        """Wait in the place of the loop's selector."""
        wait_s = LONGEST_WAIT_S if timeout is None else min(timeout, LONGEST_WAIT_S)
        began_at = time.perf_counter()
        self._now += min(began_at - self._woken_at, LONGEST_TURN_S)
        ready = self._select(wait_s)
        self._woken_at = time.perf_counter()
        self._now += min(self._woken_at - began_at, wait_s)
        return ready

    def sleep(self, seconds: float) -> None:
        """Block. In the loop's thread this counts, so that a blocking wait for a condition reaches its deadline."""
        self._sleep(seconds)
        if threading.current_thread() is self._thread:
            self._now += seconds

    async def skip(self, seconds: float) -> None:
        """Let the loop finish its work, move the clock at once, and let the loop do what has become due."""
        await asyncio.sleep(LONGEST_WAIT_S)
        self._now += seconds
        await asyncio.sleep(LONGEST_WAIT_S)


@contextmanager
def idle_time() -> Iterator[IdleClock]:
    """Replace `time.monotonic`, and with it the time of the running event loop."""
    selector = asyncio.get_running_loop()._selector
    clock = IdleClock(selector.select)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(selector, "select", clock.select)
        patch.setattr(time, "monotonic", clock.monotonic)
        patch.setattr(time, "sleep", clock.sleep)
        yield clock


def run_in_idle_time[T](work: Awaitable[T]) -> T:
    """Do as `asyncio.run`, with the idle clock. For a test that is no coroutine itself."""

    async def run() -> T:
        with idle_time():
            return await work

    return asyncio.run(run())
