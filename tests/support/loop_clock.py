"""Moves the clock of the running event loop ahead, so that a timeout can be long although a test waits for its end.

Timeouts of the test itself follow the same clock. Other processes and `time.monotonic` keep the real time.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

TICK_S = 0.002
STEP_S = 0.5


def skip(seconds: float) -> None:
    """Set the clock ahead, for the rest of the loop's life."""
    loop = asyncio.get_running_loop()
    ahead_s = loop.time() - type(loop).time(loop) + seconds
    loop.time = lambda: type(loop).time(loop) + ahead_s  # type: ignore[method-assign]


@contextmanager
def hurried() -> Iterator[None]:
    """Let minutes pass in a second meanwhile. Nothing outside the loop can be expected to respond in time."""
    loop = asyncio.get_running_loop()

    def tick() -> None:
        nonlocal timer
        skip(STEP_S)
        timer = loop.call_later(TICK_S, tick)

    timer = loop.call_later(TICK_S, tick)
    try:
        yield
    finally:
        timer.cancel()
