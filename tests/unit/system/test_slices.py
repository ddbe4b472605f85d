"""Long work in slices leaves the event loop time for other work."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator

from rosterd.system.event_loop import SLICE_S, in_slices


def slow(number: int) -> Iterator[int]:
    """Yield this number of items, each of which takes half a slice."""
    for item in range(number):
        begin = time.monotonic()
        while time.monotonic() < begin + SLICE_S / 2:
            pass
        yield item


async def test_other_work_runs_between_slices() -> None:
    """The event loop runs other work after each slice at the latest, and no item is lost."""
    working = asyncio.create_task(in_slices(slow(20)))
    turns = 0
    while not working.done():
        await asyncio.sleep(0)
        turns += 1
    assert await working == list(range(20))
    assert turns >= 9
