"""Long work in slices leaves the event loop time for other work."""

import asyncio
import time
from collections.abc import Iterator

from rosterd.system.event_loop import SLICE_S, in_slices, work_in_background


def slow(number: int) -> Iterator[int]:
    """Yield this number of items, each of which takes just over half a slice."""
    for item in range(number):
        time.sleep(0.51 * SLICE_S)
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


async def test_background_work_leaves_most_turns_to_other_work() -> None:
    async def work():
        work_in_background()
        return await in_slices(slow(20))

    working, turns = asyncio.create_task(work()), 0
    while not working.done():
        await asyncio.sleep(0)
        turns += 1
    assert await working == list(range(20))
    assert turns > 30, "without rests, each turn takes at least one item"
