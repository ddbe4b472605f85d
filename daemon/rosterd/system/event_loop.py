"""The event loop, and what keeps it responsive: threads, slices, aligned timers and short garbage collections."""

import asyncio
import gc
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from selectors import BaseSelector
from threading import Thread
from typing import Any, Final


class EventLoop(asyncio.SelectorEventLoop):
    """Resolves each name in a daemon thread of its own, so that a hung resolver delays only its callers.

    asyncio would use the small thread pool that also writes files, and that the process waits for at exit.
    Concurrent lookups of one name share a thread, so there are never more threads than names in the settings.
    """

    def __init__(self, selector: BaseSelector | None = None) -> None:
        super().__init__(selector)
        self._lookups: dict[object, Future[Any]] = {}

    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **options: int) -> Any:  # noqa: ANN401  as asyncio has it
        """Like `socket.getaddrinfo`. The caller sets the deadline."""
        question = host, port, *sorted(options.items())
        lookup = self._lookups.get(question)
        if lookup is None or lookup.done():
            lookup = _in_own_thread(partial(socket.getaddrinfo, host, port, **options))
            self._lookups[question] = lookup
        return await asyncio.wrap_future(lookup, loop=self)


def _in_own_thread(ask: Callable[[], object]) -> Future[Any]:
    result = Future[Any]()
    result.set_running_or_notify_cancel()  # from now on, a cancelled caller does not cancel it for the others

    def run() -> None:
        try:
            result.set_result(ask())
        except (OSError, ValueError) as error:  # a label that is too long is a ValueError
            result.set_exception(error)

    Thread(target=run, name="resolver", daemon=True).start()
    return result


TICK_S: Final = 1.0

_TOLERANCE_S: Final = 0.01
"""A timer may fire this much early."""


def next_time(now: float, interval_s: float) -> float:
    """Return when periodic work is due again: at the last whole second within the interval.

    Aligned timers wake the process once for all periodic work. An interval below a second is kept as it is.
    """
    if interval_s < TICK_S:
        return now + interval_s
    return (now + interval_s + _TOLERANCE_S) // TICK_S * TICK_S


async def pause(interval_s: float) -> None:
    """Sleep for about the interval; see `next_time`."""
    now = asyncio.get_running_loop().time()
    await asyncio.sleep(next_time(now, interval_s) - now)


MAX_AT_ONCE: Final = 200
"""Members or servers that a function may process in the event loop: a few milliseconds of work."""


async def in_thread[T](number: int, function: Callable[[], T]) -> T:
    """Run a function that processes `number` members or servers; offload it to a thread if they are many.

    The function must not log, wait or use the event loop. It may read only immutable values, and may change only
    its caller's state, by replacing a value as a whole.
    """
    return function() if number <= MAX_AT_ONCE else await asyncio.to_thread(function)


async def to_its_end[T](work: Callable[[], T]) -> T:
    """Do the work in a thread, and return its result.

    A cancelled caller waits for its end, since a thread cannot be cancelled.
    """
    working = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        return await asyncio.shield(working)
    finally:
        await asyncio.wait({working})


SLICE_S = 0.005
"""Shorter slices would not speed up the control loop, and would delay the response."""


BACKGROUND_REST_S = 0.025
_REST_S = ContextVar("rest_s", default=0.0)


def work_in_background() -> None:
    """Let the current task rest after each of its slices.

    A join takes many turns of the event loop, and would otherwise wait for a slice in each of them.
    """
    _REST_S.set(BACKGROUND_REST_S)


async def in_slices[T](items: Iterable[T]) -> list[T]:
    """Collect a slow iterable, yielding to the event loop after each slice of time."""
    found: list[T] = []
    until = time.monotonic() + SLICE_S
    for item in items:
        found.append(item)
        if time.monotonic() >= until:
            await asyncio.sleep(_REST_S.get())
            until = time.monotonic() + SLICE_S
    return found


class LongSteps:
    """Offloads the steps of a reconcile pass to a thread after a large change; see `in_thread` for the rules.

    Most passes take milliseconds. At start-up, or when half of ten thousand members fail, one takes half a
    second, and the admin interface and the agent would have to wait.
    """

    def __init__(self) -> None:
        self._before = self._newest = 0

    def note(self, changes: int) -> None:
        """Record the size of a change. It also counts for the next change: some steps see a change one pass later."""
        if changes:
            self._before = self._newest
            self._newest = changes

    async def run[T](self, step: Callable[[], T], number: int = 0) -> T:
        """Run a step that processes the changed servers, and `number` others."""
        return await in_thread(max(self._before, self._newest, number), step)


MAX_PAUSE_S = 0.01
"""CPU time of a garbage collection after which the surviving objects are frozen."""


@contextmanager
def short_collections(clock: Callable[[], float]) -> Iterator[None]:
    """Freeze the survivors of a slow garbage collection. `clock` is CPU time, so a busy machine freezes nothing.

    With ten thousand members a full collection blocks the event loop for some 80 ms and finds nothing: members,
    servers and plans have no cycles. The price is that the few cyclic objects of that moment, connections and
    tasks, are never freed.
    """
    began_at = clock()

    def note(phase: str, _: Mapping[str, int]) -> None:
        nonlocal began_at
        if phase == "start":
            began_at = clock()
        elif clock() - began_at > MAX_PAUSE_S:
            gc.freeze()

    gc.callbacks.append(note)
    try:
        yield
    finally:
        gc.callbacks.remove(note)
