"""A long function runs in a thread, so that the event loop is free. A short one needs no thread."""

import asyncio
import threading

import pytest

from rosterd.system.event_loop import MAX_AT_ONCE, in_thread


async def test_function_for_many_items_runs_in_another_thread() -> None:
    """The function here waits for the event loop, so it would never end inside it."""
    go_on = threading.Event()
    working = asyncio.create_task(in_thread(MAX_AT_ONCE + 1, lambda: (go_on.wait(), threading.current_thread())))
    await asyncio.sleep(0)
    go_on.set()
    assert (await working)[1] is not threading.current_thread()


async def test_function_for_few_items_runs_in_the_event_loop() -> None:
    assert await in_thread(MAX_AT_ONCE, threading.current_thread) is threading.current_thread()


@pytest.mark.parametrize("number", [0, MAX_AT_ONCE + 1])
async def test_error_reaches_the_caller(number: int) -> None:
    with pytest.raises(ZeroDivisionError):
        await in_thread(number, lambda: 1 // 0)
