"""The one poller of HAProxy's request counters. It reads only what its subscribers want, and as often as they do."""

import asyncio
import contextlib
from collections.abc import Callable, Collection
from typing import Final, NamedTuple, Protocol

from rosterd.errors import ProxyError
from rosterd.model.counters import Reading
from rosterd.proxy.request_counts import read_counters
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.system.event_loop import next_time

COUNTS_WITHIN_S: Final = 2.0
IDLE_EVERY_S: Final = 2.0


class Interest(NamedTuple):
    """What a subscriber wants to have read at present."""

    services: Collection[str] = ()
    every_s: float = IDLE_EVERY_S
    tables: Collection[str] = ()
    with_backends: bool = False


class Subscriber(Protocol):
    def interest(self, took_s: float, /) -> Interest:
        """Return what to read next. `took_s` is how long its last reading took."""

    async def on_reading(self, reading: Reading | None) -> None:
        """Called at each interval; with None if it wanted nothing, or HAProxy did not respond."""


class CounterFeed:
    def __init__(self, socket: HAProxySocket, haproxy: HAProxyState, clock: Callable[[], float]) -> None:
        self._socket = socket
        self._haproxy = haproxy
        self._clock = clock
        self._wakeups: dict[Subscriber, asyncio.Event] = {}

    async def read(
        self, services: Collection[str], tables: Collection[str] = (), *, with_backends: bool = False
    ) -> Reading:
        """Read once. Raises `ProxyError`."""
        running = self._haproxy.running
        present = running.backends.keys() & services if running else ()  # HAProxy refuses a name that it lacks
        return await read_counters(self._socket, present, tables, with_backends=with_backends)

    async def poll_for(self, subscriber: Subscriber) -> None:
        """Read for a subscriber at its interval, until cancelled."""
        wakeup = self._wakeups.setdefault(subscriber, asyncio.Event())
        took_s = 0.0
        while True:
            wakeup.clear()
            began_at = self._clock()
            interest = subscriber.interest(took_s)
            reading = None
            if interest.services or interest.tables:
                with contextlib.suppress(ProxyError):  # the loop reports it
                    reading = await self.read(interest.services, interest.tables, with_backends=interest.with_backends)
            await subscriber.on_reading(reading)
            now = self._clock()
            took_s = now - began_at
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(next_time(now, interest.every_s) - now):
                    await wakeup.wait()

    def hurry(self, subscriber: Subscriber) -> None:
        """End a subscriber's present interval, since its interest has changed."""
        if subscriber in self._wakeups:
            self._wakeups[subscriber].set()
