"""Takes a worker's list from one content of its file to another. For an edited key, the file wins."""

from __future__ import annotations

from asyncio import to_thread
from collections.abc import Sequence
from dataclasses import dataclass

from rosterd.proxy.lists import entries
from rosterd.proxy.lists.entries import MAX_ENTRIES, Changes, Entries, Unfit
from rosterd.proxy.lists.live_list import LiveList, Prepared
from rosterd.proxy.referenced_files.versions import entries_in


@dataclass(slots=True)
class ListEdit:
    """Three steps, of which only `make` changes what a request finds. Each raises `ProxyError` or `Unfit`."""

    live: LiveList
    changes: Changes
    file: Entries | None
    """The new entries, if single changes may not do."""
    prepared: Prepared | None = None

    @classmethod
    async def between(cls, live: LiveList, old: Sequence[bytes], new: bytes) -> ListEdit:
        """`old` has several contents if it is not known which of them the worker has."""
        return await to_thread(cls._between, live, old, new)

    @classmethod
    def _between(cls, live: LiveList, old: Sequence[bytes], new: bytes) -> ListEdit:
        if max(map(entries_in, (*old, new))) > MAX_ENTRIES:
            raise Unfit(f"it has more than {MAX_ENTRIES:,} entries")
        changes = entries.edited(old, new, is_map=live.is_map)
        if live.methods.has_addresses and entries.has_host_name(entries.without_deletions(changes)):
            raise Unfit("it has a host name among its addresses")
        is_few = live.takes_singly(changes)
        if is_few and not live.may_have_order:
            return cls(live, changes, None)
        file = entries.in_file(new, is_map=live.is_map)
        return cls(live, changes, None if is_few and not live.has_order(file) else file)

    async def prepare(self) -> None:
        live, file, changes = self.live, self.file, self.changes
        if file is not None and not (live.takes_singly(changes) and await live.keeps_order(file, changes)):
            self.prepared = await live.prepare(file, changes)

    async def make(self) -> None:
        await (self.live.send(self.changes) if self.prepared is None else self.live.commit(self.prepared))
