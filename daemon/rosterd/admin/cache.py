"""Responses that are computed once and shared by clients."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

# Answers that are made once and shared by all visitors that request them.
#
# Page, status, members and metrics take milliseconds to make, and tens of milliseconds with thousands of servers. That
# is
# time in which the event loop does nothing else. Rules:
#
# - A request makes a new answer if the state has changed since the last answer, or if the last answer is a second old.
# - After each answer there is a pause in proportion to the time that the answer took: one kind of answer takes at most
#   `MAX_SHARE` of the loop's time, and is made at most ten times a second. A request within the pause waits.
# - An answer therefore never shows a state that was out of date at the time of the request. Ages and durations may be a
#   second old.
# - Cancelling one request does not cancel the shared answer.

A = TypeVar("A")
T = TypeVar("T")

KEPT_S = 1.0
"""How long an answer is reused while the state does not change."""

MIN_PAUSE_S = 0.1
MAX_PAUSE_S = 1.0
MAX_SHARE = 0.1
"""The maximum share of the loop's time that one kind of answer takes."""


@dataclass(frozen=True, slots=True)
class _Made(Generic[T]):
    """An answer with the state's version and the time before it was made, and the earliest time of the next one."""

    answer: T
    version: object
    at: float
    again_at: float


class CachedAnswer(Generic[A, T]):
    """One kind of answer: `ask` gathers the data, and `make` makes the answer from it, in slices if that takes long.

    `version` changes with the state; `clock` is monotonic seconds.
    """

    def __init__(
        self,
        ask: Callable[[], Awaitable[A]],
        make: Callable[[A], Awaitable[T]],
        version: Callable[[], object],
        clock: Callable[[], float],
    ) -> None:
        """Start without an answer."""
        self._ask = ask
        self._make = make
        self._version = version
        self._clock = clock
        self._last: _Made[T] | None = None
        self._making: asyncio.Task[_Made[T]] | None = None

    async def latest(self) -> T:
        """Return the answer for the current state, or for the state at the end of the pause."""
        asked_at = self._clock()
        last = self._last
        if last is not None and last.version == self._version() and asked_at < last.at + KEPT_S:
            return last.answer
        while True:
            if self._making is None:
                self._making = asyncio.create_task(self._made(), name="shared answer")
            made = await asyncio.shield(self._making)
            # An answer that was in progress when the request arrived may show an older state.
            if made.at >= asked_at or made.version == self._version():
                return made.answer

    async def close(self) -> None:
        """Cancel the answer in progress."""
        if self._making is not None:
            self._making.cancel()
            await asyncio.gather(self._making, return_exceptions=True)

    async def _made(self) -> _Made[T]:
        try:
            if self._last is not None and (pause_s := self._last.again_at - self._clock()) > 0:
                await asyncio.sleep(pause_s)
            version, at = self._version(), self._clock()
            gathered = await self._ask()
            began_at = self._clock()
            answer = await self._make(gathered)
            now = self._clock()
            pause_s = min(MAX_PAUSE_S, max(MIN_PAUSE_S, (now - began_at) / MAX_SHARE))
            self._last = _Made(answer, version, at, now + pause_s)
            return self._last
        finally:
            self._making = None


# Requests to HAProxy that are sent only on demand and shared by all callers.
#
# A request is sent at most once a second, however many callers wait: they share the request and its answer. Cancelling
# one waiter does not cancel the shared request. An answer that took long is kept for longer: with ten thousand servers,
# HAProxy and the daemon need a tenth of a second for it.

MAX_KEPT_S = 3.0
MAX_HAPROXY_SHARE = 0.05
"""Maximum share of the time in which such a request is in progress. `MAX_KEPT_S` takes precedence."""


class SingleFlight(Generic[T]):
    """One kind of request; `clock` is monotonic seconds."""

    def __init__(self, ask: Callable[[], Awaitable[T]], clock: Callable[[], float]) -> None:
        """Start without an answer; `ask` sends the request and has a deadline of its own."""
        self._ask = ask
        self._clock = clock
        self._last: tuple[float, T] | None = None  # with the time until which it is reused
        self._asking: asyncio.Task[T] | None = None

    async def latest(self) -> T:
        """Return an answer that is at most `MAX_KEPT_S` old."""
        if self._asking is None:
            if self._last is not None and self._clock() < self._last[0]:
                return self._last[1]
            self._asking = asyncio.create_task(self._answer())
        return await asyncio.shield(self._asking)

    async def close(self) -> None:
        """Cancel the request in progress."""
        if self._asking is not None:
            self._asking.cancel()
            await asyncio.gather(self._asking, return_exceptions=True)

    async def _answer(self) -> T:
        try:
            began_at = self._clock()
            answer = await self._ask()
            now = self._clock()
            self._last = now + min(MAX_KEPT_S, max(KEPT_S, (now - began_at) / MAX_HAPROXY_SHARE)), answer
        finally:
            self._asking = None
        return answer


# Answers that are made for one visitor, such as the results of a search, and that no other visitor can use.
#
# With thousands of members such an answer takes tens of milliseconds. It is made in a thread or in slices, one at a
# time,
# and after each there is a pause of the same length: the event loop has at least half of the processor time.


class UncachedAnswers:
    """Makes the answers one after the other; `clock` is monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        """Start without a pause."""
        self._clock = clock
        self._making = asyncio.Lock()
        self._next_at = 0.0

    async def make(self, answer: Callable[[], T]) -> T:
        """Return what `answer` returns; it may not change anything, since the event loop runs on."""
        return await self.make_in_slices(lambda: asyncio.to_thread(answer))

    async def make_in_slices(self, answer: Callable[[], Awaitable[T]]) -> T:
        """Return what `answer` returns; `answer` itself has to give the event loop time for other work."""
        async with self._making:
            await asyncio.sleep(max(0.0, self._next_at - self._clock()))
            began_at = self._clock()
            try:
                return await answer()
            finally:
                now = self._clock()
                self._next_at = now + min(now - began_at, MAX_PAUSE_S)
