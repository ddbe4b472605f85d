"""The event loop, and the means that keep its pauses short: threads, slices, shared ticks, a frozen heap."""

from __future__ import annotations

import asyncio
import gc
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from selectors import BaseSelector
from threading import Thread
from typing import Any, Final, TypeVar

# The daemon's event loop, in which a resolver that does not answer delays nothing but its own callers.
#
# asyncio resolves names in the threads that also write files. There are a few for the whole process, and its end waits
# for them. Rules:
#
# - Each name is resolved in a thread of its own. Callers that ask for the same at the same time share it, so there are
#   never more of these threads than names in the settings.
# - The threads are daemon threads: one that hangs does not prevent the process from exiting.


class EventLoop(asyncio.SelectorEventLoop):
    """An event loop with its own way to resolve names."""

    def __init__(self, selector: BaseSelector | None = None) -> None:
        """Wait for events by this selector, or by the system's usual one."""
        super().__init__(selector)
        self._lookups: dict[object, Future[Any]] = {}

    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **options: int) -> Any:  # noqa: ANN401  as asyncio has it
        """Return what `socket.getaddrinfo` returns for the same arguments. The caller sets the deadline."""
        question = host, port, *sorted(options.items())
        lookup = self._lookups.get(question)
        if lookup is None or lookup.done():
            lookup = _in_own_thread(partial(socket.getaddrinfo, host, port, **options))
            self._lookups[question] = lookup
        return await asyncio.wrap_future(lookup, loop=self)


def _in_own_thread(ask: Callable[[], object]) -> Future[Any]:
    answer = Future[Any]()
    answer.set_running_or_notify_cancel()  # from now on, a cancelled caller does not take the answer from the others

    def run() -> None:
        try:
            answer.set_result(ask())
        except (OSError, ValueError) as error:  # a label that is too long is a ValueError
            answer.set_exception(error)

    Thread(target=run, name="resolver", daemon=True).start()
    return answer


# Common instants for periodic work, so that the process wakes once for all of it.
#
# Most periodic work needs an interval and no exact instant. Its waits end at whole seconds of the loop's clock: one
# timer
# wakes the process, instead of one for each part.

TICK_S: Final = 1.0

_TOLERANCE_S: Final = 0.01
"""A timer may fire this much before its instant, and its work still belongs to it."""


def next_time(now: float, interval_s: float) -> float:
    """Return when work that is done now is due again: at the last common instant within the interval.

    An interval without a common instant is kept as it is.
    """
    if interval_s < TICK_S:
        return now + interval_s
    return (now + interval_s + _TOLERANCE_S) // TICK_S * TICK_S


async def pause(interval_s: float) -> None:
    """Wait until work that is done now is due again."""
    now = asyncio.get_running_loop().time()
    await asyncio.sleep(next_time(now, interval_s) - now)


# Runs a long function in a thread, so that the event loop is free for everything else that is due.
#
# Python lets one thread compute at a time, and each in turn: the function takes as long as it would in the loop. Rules:
#
# - The function neither logs, nor waits, nor calls anything of the event loop.
# - What it reads never changes: members, servers and texts are values. While it runs, the loop may get newer ones.
# - It changes only what belongs to the caller, which waits for the result. It does so by putting a new value in the
# place
#   of the last one, so that all others read the one or the other.

T = TypeVar("T")

MAX_AT_ONCE: Final = 200
"""Maximum number of members or servers that a function may look at in the loop: some thousandths of a second. For less,
a thread would only add its own time, a tenth of a millisecond."""


async def apart(number: int, function: Callable[[], T]) -> T:
    """Return what a function returns that looks at this number of members or servers."""
    return function() if number <= MAX_AT_ONCE else await asyncio.to_thread(function)


SLICE_S = 0.005
"""Duration of a slice. Shorter slices would not speed up the control loop, and would delay the answer with breaks."""


async def in_slices(items: Iterable[T]) -> list[T]:
    """Return all items of an iterable whose items take long to make; the event loop gets a break after each slice."""
    found: list[T] = []
    until = time.monotonic() + SLICE_S
    for item in items:
        found.append(item)
        if time.monotonic() >= until:
            await asyncio.sleep(0)
            until = time.monotonic() + SLICE_S
    return found


# Where the steps of a turn run: in the event loop, or apart from it while many members or servers have changed.
#
# Most turns are about a few servers, and take a few thousandths of a second. When half of ten thousand members fail, or
# the daemon has just started, a turn takes half a second: the admin interface and the agent would wait for it.


class LongSteps:
    """Runs the steps of a turn; each is a function as `system/event_loop.py` describes it."""

    def __init__(self) -> None:
        """Start without a change."""
        self._before = self._newest = 0

    def note(self, changes: int) -> None:
        """Note how many members or servers have changed.

        The steps until the next but one change count as long as this one: some look at a change only in the next turn.
        """
        if changes:
            self._before, self._newest = self._newest, changes

    async def run(self, step: Callable[[], T], number: int = 0) -> T:
        """Return what a step returns; it looks at the servers that have changed, and at this `number` of others."""
        return await apart(max(self._before, self._newest, number), step)


# Short pauses of Python's garbage collector.
#
# A full collection looks at every object that may be part of a reference cycle. With ten thousand members that takes
# some
# 80 ms, in which the event loop stands still, and it finds nothing: members, servers and plans have no cycles, and are
# freed when the last reference goes. After a collection that took long, the objects that are left are therefore exempt
# from later ones. Those that do form a cycle are never freed: the few connections and tasks of that moment.

MAX_PAUSE_S = 0.01
"""Duration of a collection after which the objects that are left are exempt."""


@contextmanager
def short_collections(clock: Callable[[], float]) -> Iterator[None]:
    """Keep collections short until the context exits; `clock` is CPU time, so a busy machine exempts nothing."""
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
