"""The flag that wakes the loop."""

import asyncio

from rosterd.reconcile.journal.journal import Journal
from rosterd.telemetry.trace import Word


class Wakeup(asyncio.Event):
    """`wake` asks for a pass and says why. `set` asks for another pass for the same reasons."""

    def __init__(self, journal: Journal) -> None:
        super().__init__()
        self._journal = journal

    def wake(self, trigger: Word) -> None:
        self._journal.wake(trigger)
        self.set()
