"""Counts for the status the entries of each list that differ from its file, since a restart would drop them.

HAProxy has no cheap sign of a change, so a task beside the loop reads the lists, large ones less often.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from rosterd.errors import ProxyError
from rosterd.model.changed_files import RunTimeCount
from rosterd.proxy.lists import entries
from rosterd.proxy.lists.entries import MAX_ENTRIES, Unfit
from rosterd.proxy.lists.live_list import LiveList
from rosterd.proxy.lists.session import Session, session_with
from rosterd.proxy.referenced_files.references import Kind, Reference
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.socket import HAProxySocket

MIN_GAP_S: Final = 5.0
MAX_GAP_S: Final = 60.0
GAP_FACTOR: Final = 200
"""The pause after a count, as a multiple of its duration."""


class _Count(NamedTuple):
    """`entries` is None for a list that is too large. `source` is a hash of what was compared."""

    entries: int | None
    source: int = 0


class EntryCounts:
    def __init__(self, tracker: FileTracker, runtime: HAProxySocket, clock: Callable[[], float]) -> None:
        self._tracker = tracker
        self._runtime = runtime
        self._clock = clock
        self._worker: int | None = None
        self._counts: dict[str, _Count] = {}
        self._next_at = -math.inf
        self._is_due = asyncio.Event()

    def look(self, worker: int | None) -> None:
        """Take note of the worker that responds. Each pass calls this."""
        if worker != self._worker:
            self._worker = worker  # a reload keeps the entries, so their counts stand until the next one
            self._next_at = min(self._next_at, self._clock() + MIN_GAP_S)
        if worker is not None and self._clock() >= self._next_at and self._lists():
            self._is_due.set()

    def counts(self) -> tuple[RunTimeCount, ...]:
        """Return the lists that have such entries, or that are too large to keep any."""
        found = ((each.name, self._counts.get(each.name, _Count(0)).entries) for each in self._lists())
        return tuple(RunTimeCount(name, entries) for name, entries in found if entries != 0)

    def _lists(self) -> list[Reference]:
        tracker = self._tracker
        return [each for each in tracker.references.values() if each.kind is Kind.LIST and tracker.is_watching]

    async def run(self) -> None:
        while True:
            await self._is_due.wait()
            began_at = self._clock()
            if (pid := self._worker) is not None:
                with suppress(ProxyError):  # the loop's poll reports it
                    await self._count_all(pid)
            now = self._clock()
            self._next_at = now + min(max(MIN_GAP_S, GAP_FACTOR * (now - began_at)), MAX_GAP_S)
            self._is_due.clear()

    async def _count_all(self, pid: int) -> None:
        counts = {}
        async with session_with(self._runtime, pid) as session:
            for reference in self._lists():
                with suppress(Unfit, OSError):
                    if count := await self._count(session, pid, reference):
                        counts[reference.name] = count
        if pid == self._worker:
            self._counts = counts

    async def _count(self, session: Session, pid: int, reference: Reference) -> _Count | None:
        tracker, name = self._tracker, reference.name
        last = self._counts.get(name)
        live = await LiveList.find(session, reference, (), tracker.copy_prefix(name))
        if live is None:
            return None
        if live.size > MAX_ENTRIES:
            return _Count(None)
        loaded = tracker.contents_in(pid, name)
        shown = await live.show()
        source = hash((loaded, shown))
        is_steady = len(loaded) == 1 and loaded == tracker.contents_in(pid, name)
        if not is_steady or tracker.changing_worker.locked() or (last is not None and last.source == source):
            return last
        file = await asyncio.to_thread(
            entries.in_file, await tracker.content_of(reference, *loaded), is_map=live.is_map
        )
        return _Count(len(await asyncio.to_thread(entries.difference, file, await live.parsed(shown))), source)
