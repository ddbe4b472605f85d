"""Answers that are made for a single client."""

import asyncio
import threading
import time

import pytest

from rosterd.admin.cache import Throttle


async def test_answers_are_made_one_after_the_other_outside_the_event_loop() -> None:
    """The number of clients does not matter."""
    busy, most = 0, 0

    def make() -> int:
        nonlocal busy, most
        busy += 1
        most = max(most, busy)
        time.sleep(0.01)
        busy -= 1
        return threading.get_ident()

    own = Throttle(time.monotonic)
    threads = await asyncio.gather(*(own.run_in_thread(make) for _ in range(5)))
    assert most == 1
    assert threading.get_ident() not in threads


async def test_event_loop_has_a_pause_as_long_as_the_last_answer_took() -> None:
    """The test moves the clock: the answer took 0.2 s."""
    now = 100.0

    def make() -> float:
        nonlocal now
        now += 0.2
        return time.monotonic()

    own = Throttle(lambda: now)
    first = await own.run_in_thread(make)
    assert await own.run_in_thread(make) - first >= 0.2


async def test_failed_answer_does_not_affect_the_next_one() -> None:
    own = Throttle(time.monotonic)
    with pytest.raises(ZeroDivisionError):
        await own.run_in_thread(lambda: 1 // 0)
    assert await own.run_in_thread(lambda: 1) == 1
