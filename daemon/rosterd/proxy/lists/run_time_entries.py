"""Carries over a reload the entries that a tool or a rule has added, changed or deleted in a list or a map.

They are the difference between the old worker's list and the content of the file that it has. For a key that an edit
of the file has changed, the file wins. The old worker is read twice: before the reload, so that the new one gets the
entries at once, and again when no tool can reach it any more.
"""

from __future__ import annotations

import asyncio
import time
from asyncio import to_thread
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from typing import Final

import structlog

from rosterd.errors import ProxyError
from rosterd.proxy.lists import entries
from rosterd.proxy.lists.entries import MAX_ENTRIES, Changes, Entries, Unfit, apart_from, difference, with_changes
from rosterd.proxy.lists.live_list import LiveList
from rosterd.proxy.lists.session import Session, session_with
from rosterd.proxy.referenced_files.references import Kind, Reference, copies_in, written_lists
from rosterd.proxy.referenced_files.store import digest_of_copy
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.referenced_files.versions import Version
from rosterd.proxy.runtime_api.worker import max_age_s
from rosterd.proxy.socket import HAProxySocket

log = structlog.get_logger(__name__)

TOOLS_END_S: Final = 0.5
"""How long a reload waits for the tools that are connected to the old worker. One may stay for good."""

_POLL_S: Final = 0.01


@dataclass(slots=True)
class _Carried:
    """A list of the old worker. `file` has the entries from which the new worker starts."""

    reference: Reference
    old: LiveList
    shown: bytes
    file: Entries
    edited: Changes
    own: Changes


@dataclass(slots=True)
class ReadEntries:
    """What the old worker had before the reload, and the connection that keeps it alive."""

    session: Session | None = None
    text: str = ""
    lists: list[_Carried] = field(default_factory=list)


class RunTimeEntries:
    """Neither step raises: what cannot be carried is logged."""

    def __init__(self, tracker: FileTracker, runtime: HAProxySocket) -> None:
        self._tracker = tracker
        self._runtime = runtime
        self._last_keys: dict[str, frozenset[bytes]] = {}
        """The keys that the last reload has carried."""

    async def _find(self, session: Session, reference: Reference, written: frozenset[str]) -> LiveList | None:
        return await LiveList.find(session, reference, written, self._tracker.copy_prefix(reference.name))

    # --- before ----------------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def read_before(self, pid: int, running_text: str, text: str) -> AsyncIterator[ReadEntries]:
        """Read the worker `pid` for its reload to `text`. No edit of a list reaches it within the block."""
        lists = list(filter(self._is_carried, (await self._tracker.references_of(text)).values()))
        read = ReadEntries(text=text)
        async with self._tracker.changing_worker, AsyncExitStack() as stack:
            with _logged(*lists):
                if lists:
                    read.session = await stack.enter_async_context(session_with(self._runtime, pid))
                    await self._read_all(read, read.session, lists, pid, written_lists(running_text))
            yield read

    def _is_carried(self, reference: Reference) -> bool:
        """The status names a file that is too large."""
        version = self._tracker.versions.get(reference.name, Version())
        return reference.kind is Kind.LIST and version.entries <= MAX_ENTRIES

    async def _read_all(
        self, read: ReadEntries, session: Session, lists: list[Reference], pid: int, written: frozenset[str]
    ) -> None:
        started_at = time.time() - max_age_s(await session.info())
        for reference in lists:
            old = await self._find(session, reference, written)
            if old is not None:
                loaded = self._tracker.loaded_before_reload(pid, reference.name, started_at)
                with _logged(reference, only=(Unfit, OSError)):
                    read.lists.append(await self._read(old, reference, loaded, copies_in(read.text)))

    async def _read(
        self, old: LiveList, reference: Reference, loaded: tuple[str, ...], copies: Mapping[str, str]
    ) -> _Carried:
        tracker, name = self._tracker, reference.name
        version = tracker.versions.get(name, Version())
        if old.size > MAX_ENTRIES:
            raise Unfit(f"it has more than {MAX_ENTRIES:,} entries")
        new = await tracker.content_of(reference, digest_of_copy(copies[name]) if name in copies else version.digest)
        contents = [await tracker.content_of(reference, each) for each in loaded or (tracker.last_good(name),)]
        edited = await to_thread(entries.edited, contents, new, is_map=old.is_map)
        file = await to_thread(entries.in_file, new, is_map=old.is_map)
        shown = await old.show()
        own = await to_thread(apart_from, await to_thread(difference, file, await old.parsed(shown)), edited)
        if not loaded:
            own = self._without_doubtful(name, own)
        return _Carried(reference, old, shown, file, edited, await old.confirmed(own))

    def _without_doubtful(self, name: str, own: Changes) -> Changes:
        """The worker's content is unknown. So a key may just be missing from it, and a torn file has half lines."""
        known = self._last_keys.get(name, frozenset())
        is_torn = name in self._tracker.torn
        return {key: value for key, value in own.items() if key in known or not (is_torn or value is None)}

    # --- after -----------------------------------------------------------------------------------------------------

    async def restore_after(self, read: ReadEntries, pid: int) -> None:
        """Give the new worker `pid` the entries."""
        self._last_keys = {}
        if read.session is None or not read.lists:
            return
        with _logged(*(each.reference for each in read.lists)):
            async with session_with(self._runtime, pid) as session:
                written = written_lists(read.text)
                pairs = []
                for each in read.lists:
                    new = await self._find(session, each.reference, written)
                    if new is not None and new.is_map == each.old.is_map:
                        pairs.append((each, new))
                        with _logged(each.reference, only=(Unfit,)):
                            await _restore(new, each.file, each.own, expected=each.file)
                await _outlast_tools(read.session)
                for each, new in pairs:
                    with _logged(each.reference, only=(Unfit,)):
                        await self._restore_late(each, new)

    async def _restore_late(self, carried: _Carried, new: LiveList) -> None:
        old, name = carried.old, carried.reference.name
        since = await old.changed_between(carried.shown, await old.show())
        late = await old.confirmed(apart_from(since, carried.edited))
        if late:
            await _restore(new, carried.file, late, expected=await to_thread(with_changes, carried.file, carried.own))
        self._last_keys[name] = keys = frozenset(carried.own.keys() | late.keys())
        if keys:
            log.info("list.entries_kept", file=name, entries=len(keys))


async def _restore(new: LiveList, file: Entries, changes: Changes, expected: Entries) -> None:
    """Make the changes in a list that should have the `expected` entries. What a tool has written there is newer."""
    additions = await to_thread(apart_from, changes, expected)
    await new.add(entries.without_deletions(additions))
    if others := await to_thread(apart_from, changes, additions):
        newer = await to_thread(difference, expected, await new.parsed(await new.show()))
        others = apart_from(others, await new.confirmed({key: newer[key] for key in others.keys() & newer.keys()}))
        await (new.send(others) if new.takes_singly(others) else new.commit(await new.prepare(file, others)))


async def _outlast_tools(old: Session) -> None:
    """Wait until the old worker takes no connections, and ours is the last one to its runtime API."""
    give_up_at = time.monotonic() + TOOLS_END_S
    while time.monotonic() < give_up_at:
        is_stopping, jobs, *others = await old.numbers("Stopping", "Jobs", "Unstoppable Jobs", "CurrConns")
        if is_stopping and jobs - sum(others) <= 1:
            return
        await asyncio.sleep(_POLL_S)


@contextmanager
def _logged(*lists: Reference, only: tuple[type[Exception], ...] = (ProxyError,)) -> Iterator[None]:
    try:
        yield
    except only as error:
        for each in lists:
            effect = "if a tool or a rule has changed its entries, the reload drops these changes"
            log.warning("list.entries_lost", file=each.name, error=str(error), effect=effect)
