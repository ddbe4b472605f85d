"""The admin interface without a daemon, with reports that a test makes."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from itertools import count

from rosterd.admin.http.limits import ConnectionLimits
from rosterd.admin.http.sockets import listening
from rosterd.admin.server import Access, serving_on
from rosterd.admin.sources import DataSources
from rosterd.model.member import BalancerState
from rosterd.proxy.runtime_api.master import OldWorker
from rosterd.proxy.runtime_api.stats import NOT_ASKED, Reading
from rosterd.report import Report
from rosterd.telemetry.events import EventBuffer
from rosterd.telemetry.metrics import Metrics

STARTS_WITHIN_S = 60.0


def insight(
    report: Callable[[], Report],
    history: EventBuffer | None = None,
    metrics: Metrics | None = None,
    states: Mapping[str, BalancerState] | None = None,
) -> DataSources:
    """Return an insight into this report; without a `history`, there are no events.

    `states` are the answers of other balancers.
    """

    async def traffic() -> Reading:
        return NOT_ASKED

    async def traffic_of(_: Collection[int]) -> Reading:
        return NOT_ASKED

    async def old_workers() -> tuple[OldWorker, ...] | None:
        return ()

    async def balancers() -> Mapping[str, BalancerState]:
        return states or {}

    versions = count()  # each read may find a new state

    return DataSources(
        report,
        lambda: next(versions),
        history or EventBuffer("ab12"),
        metrics or Metrics(),
        traffic,
        traffic_of,
        old_workers,
        balancers,
    )


@asynccontextmanager
async def serving(
    listen: str,
    sources: DataSources,
    limits: ConnectionLimits | None = None,
    access: Access | None = None,
    socket_group: str | None = None,
) -> AsyncIterator[None]:
    """Listen and serve at `listen` until the context exits."""
    async with (
        listening(listen, socket_group) as sockets,
        serving_on(sockets, listen, sources, limits or ConnectionLimits(), access or Access()),
    ):
        yield


@contextmanager
def answering(listen: str, report: Callable[[], Report]) -> Iterator[None]:
    """Run the daemon's own admin interface with a report, in a thread with an event loop of its own."""
    runner = asyncio.Runner()  # its end closes connections that were just accepted, too
    loop, stop, started = runner.get_loop(), asyncio.Event(), threading.Event()

    async def serve() -> None:
        async with serving(listen, insight(report)):
            started.set()
            await stop.wait()

    def run() -> None:
        with runner:
            runner.run(serve())

    thread = threading.Thread(target=run)
    thread.start()
    try:
        assert started.wait(STARTS_WITHIN_S), "the admin interface does not start"
        yield
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
