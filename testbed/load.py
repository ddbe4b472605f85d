"""The demo's load generator beside a test."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager

from demo.traffic.load import Load, LoadPlan


@contextmanager
def load_in_a_thread(plan: LoadPlan, enter_network: Callable[[], None] = lambda: None) -> Iterator[Load]:
    """Send requests beside a test that blocks; the thread calls `enter_network` first."""
    load, loop = Load(plan), asyncio.new_event_loop()

    def send() -> None:
        enter_network()
        loop.run_until_complete(load.run())

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield load
    finally:
        loop.call_soon_threadsafe(load.stop)
        thread.join()
        loop.close()


@asynccontextmanager
async def load_in_a_task(plan: LoadPlan) -> AsyncIterator[Load]:
    """Send requests in the event loop of the test."""
    load = Load(plan)
    task = asyncio.create_task(load.run())
    try:
        yield load
    finally:
        load.stop()
        await task
