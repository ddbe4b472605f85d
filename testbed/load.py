"""The demo's load generator beside a test."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, closing, contextmanager

from demo.traffic.load import Load, LoadPlan, OpenLoop

PATIENT_S = 30.0
"""The timeout of requests that must not fail: a busy machine can exceed that of the demo."""


@contextmanager
def in_a_thread[AnyLoad: OpenLoop](load: AnyLoad, enter_network: Callable[[], None] | None = None) -> Iterator[AnyLoad]:
    """Send requests beside a test that blocks; the thread calls `enter_network` first."""
    with closing(asyncio.new_event_loop()) as loop, ThreadPoolExecutor(1, initializer=enter_network) as thread:
        sending = thread.submit(loop.run_until_complete, load.run())
        try:
            yield load
        finally:
            loop.call_soon_threadsafe(load.stop)
        sending.result()


@asynccontextmanager
async def in_a_task[AnyLoad: OpenLoop](load: AnyLoad) -> AsyncIterator[AnyLoad]:
    """Send requests in the event loop of the test."""
    task = asyncio.create_task(load.run())
    try:
        yield load
    finally:
        load.stop()
        await task


def load_in_a_thread(plan: LoadPlan, enter_network: Callable[[], None] | None = None) -> AbstractContextManager[Load]:
    return in_a_thread(Load(plan), enter_network)


def load_in_a_task(plan: LoadPlan) -> AbstractAsyncContextManager[Load]:
    return in_a_task(Load(plan))
