"""Answers that are made for one visitor, such as the results of a search, and that no other visitor can use.

With thousands of members such an answer takes tens of milliseconds. It is made in a thread or in slices, one at a time,
and after each there is a pause of the same length: the event loop has at least half of the processor time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")

MAX_PAUSE_S = 1.0
"""The process may have been suspended while it made a response."""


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
