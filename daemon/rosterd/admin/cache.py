"""Limits what clients of the admin interface can cost: one cache with two expiry rules, and a throttle.

With thousands of servers, a response takes the event loop tens of milliseconds, and a query takes HAProxy a tenth of a
second. `clock` is monotonic seconds throughout.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

KEPT_S: Final = 1.0
MAX_KEPT_S: Final = 3.0
MIN_PAUSE_S: Final = 0.1
MAX_PAUSE_S: Final = 1.0

MAX_LOOP_SHARE: Final = 0.1
"""The share of the event loop's time that one kind of response may take. `MAX_PAUSE_S` takes precedence."""

MAX_HAPROXY_SHARE: Final = 0.05
"""The share of the time during which one kind of query may be in progress. `MAX_KEPT_S` takes precedence."""


@dataclass(frozen=True, slots=True)
class _Entry[T]:
    value: T
    expires_at: float
    next_load_at: float = float("-inf")


class SingleFlight[T]:
    """A cached value whose callers share one load. It is reused until it expires or `version` changes.

    Cancelling a caller does not cancel the load. `cached_response` and `cached_query` create one.
    """

    def __init__(
        self, load: Callable[[], Awaitable[_Entry[T]]], version: Callable[[], object], clock: Callable[[], float]
    ) -> None:
        self._load = load
        self._version = version
        self._clock = clock
        self._entry: _Entry[T] | None = None
        self._entry_version: object = None
        self._loading: asyncio.Task[tuple[T, object, float]] | None = None

    async def latest(self) -> T:
        requested_at = self._clock()
        if self._entry is not None and self._entry_version == self._version() and requested_at < self._entry.expires_at:
            return self._entry.value
        while True:
            value, version, began_at = await self._shared_load()
            # A load that was already in progress may have read an older state.
            if began_at >= requested_at or version == self._version():
                return value

    async def fresh(self) -> T:
        """Return the value of a load that begins after this call."""
        requested_at = self._clock()
        while True:
            value, _, began_at = await self._shared_load()
            if began_at >= requested_at:
                return value

    async def close(self) -> None:
        if self._loading is not None:
            self._loading.cancel()
            await asyncio.gather(self._loading, return_exceptions=True)

    async def _shared_load(self) -> tuple[T, object, float]:
        if self._loading is None:
            self._loading = asyncio.create_task(self._refresh(), name="cache refresh")
        return await asyncio.shield(self._loading)

    async def _refresh(self) -> tuple[T, object, float]:
        try:
            if self._entry is not None and (pause_s := self._entry.next_load_at - self._clock()) > 0:
                await asyncio.sleep(pause_s)
            version = self._version()
            began_at = self._clock()
            self._entry = await self._load()
            self._entry_version = version
            return self._entry.value, version, began_at
        finally:
            self._loading = None


def cached_response[D, T](
    fetch: Callable[[], Awaitable[D]],
    build: Callable[[D], Awaitable[T]],
    version: Callable[[], object],
    clock: Callable[[], float],
) -> SingleFlight[T]:
    """Cache a response to the daemon's state, which `version` identifies.

    It never shows a state that was outdated at the time of the request; only ages may be `KEPT_S` old. Each build is
    followed by a pause in proportion to its duration, which requests wait for. The wait for `fetch` does not count.
    """

    async def load() -> _Entry[T]:
        expires_at = clock() + KEPT_S
        data = await fetch()
        began_at = clock()
        response = await build(data)
        now = clock()
        return _Entry(response, expires_at, now + min(MAX_PAUSE_S, max(MIN_PAUSE_S, (now - began_at) / MAX_LOOP_SHARE)))

    return SingleFlight(load, version, clock)


def cached_query[T](query: Callable[[], Awaitable[T]], clock: Callable[[], float]) -> SingleFlight[T]:
    """Cache a query to HAProxy or Serf for `KEPT_S`, and for longer if it was slow. `query` has its own deadline.

    Two queries begin at least `KEPT_S` apart, also for callers of `fresh`.
    """

    async def load() -> _Entry[T]:
        began_at = clock()
        result = await query()
        now = clock()
        kept_s = min(MAX_KEPT_S, max(KEPT_S, (now - began_at) / MAX_HAPROXY_SHARE))
        return _Entry(result, expires_at=now + kept_s, next_load_at=began_at + KEPT_S)

    return SingleFlight(load, lambda: None, clock)


class Throttle:
    """Builds responses that cannot be shared, such as search results, one at a time.

    Each is followed by a pause of the same length, so the control loop keeps at least half of the CPU time.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._lock = asyncio.Lock()
        self._next_at = 0.0

    async def run_in_thread[T](self, build: Callable[[], T]) -> T:
        """The event loop continues meanwhile, so `build` must not change shared state."""
        return await self.run(lambda: asyncio.to_thread(build))

    async def run[T](self, build: Callable[[], Awaitable[T]]) -> T:
        """`build` must yield to the event loop regularly."""
        async with self._lock:
            await asyncio.sleep(max(0.0, self._next_at - self._clock()))
            began_at = self._clock()
            try:
                return await build()
            finally:
                now = self._clock()
                self._next_at = now + min(now - began_at, MAX_PAUSE_S)
