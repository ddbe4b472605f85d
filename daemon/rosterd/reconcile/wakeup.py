"""The flag that wakes the loop. It carries no data: the loop works from the newest state."""

from __future__ import annotations

import asyncio

from rosterd.reconcile.journal import Journal
from rosterd.telemetry.trace import Word


class Wakeup:
    """Set by every part that learns something, cleared by the turn that begins."""

    def __init__(self, journal: Journal) -> None:
        """Start cleared."""
        self._journal = journal
        self._event = asyncio.Event()

    @property
    def is_set(self) -> bool:
        """True if a turn is requested that has not begun."""
        return self._event.is_set()

    def set(self, word: Word) -> None:
        """Request a turn; `word` is the reason, for the log."""
        self._journal.wake(word)
        self._event.set()

    def set_again(self) -> None:
        """Request a further turn for the reason of the present one."""
        self._event.set()

    def clear(self) -> None:
        """Begin a turn: what is set from here on needs a further one."""
        self._event.clear()

    async def wait(self, max_s: float) -> None:
        """Wait until the flag is set, `max_s` at most; other tasks run meanwhile."""
        if self._event.is_set():
            await asyncio.sleep(0)
            return
        timer = asyncio.get_running_loop().call_later(max_s, self._event.set)
        try:
            await self._event.wait()
        finally:
            timer.cancel()
