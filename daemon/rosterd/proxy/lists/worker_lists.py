"""The lists of one worker: it finds them, gives them what the workers before it had, and looks at them."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager

import structlog

from rosterd.proxy.lists.at_start import receipts_of
from rosterd.proxy.lists.entries import MAX_ENTRIES, TOO_MANY, Unfit
from rosterd.proxy.lists.entries_file import KeptList
from rosterd.proxy.lists.followed_list import FollowedList
from rosterd.proxy.lists.ledger import Ledger
from rosterd.proxy.lists.live_list import LiveList
from rosterd.proxy.lists.session import Session
from rosterd.proxy.lists.uses import lua_scripts, may_write, writing_rules
from rosterd.proxy.referenced_files.tracked_file import TrackedFile
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.referenced_files.versions import ABSENT

log = structlog.get_logger(__name__)


def receipt_for(name: str, kept: KeptList) -> str:
    return f"{kept.worker} {name}"


class WorkerLists:
    """The methods raise `ProxyError`. Their caller holds the lock of `RunTimeEntries`."""

    def __init__(self, worker: str, tracker: FileTracker, clock: Callable[[], float]) -> None:
        self.worker = worker
        self.followed: dict[str, FollowedList] = {}
        self.unfit: dict[str, str] = {}
        """Why each of the other lists that the worker has cannot be followed."""
        self._absent: set[str] = set()
        self._tracker = tracker
        self._clock = clock

    @property
    def pid(self) -> int:
        return int(self.worker.partition("@")[0])

    @property
    def new(self) -> list[TrackedFile]:
        """The lists that have not been searched for in this worker."""
        lists = (each for each in self._tracker.in_use if each.is_list and each.worker.is_examined)
        return [each for each in lists if not self._has_searched(each.name)]

    @property
    def unseen(self) -> list[TrackedFile]:
        """The followed lists with a new content on disk."""
        return [each for each in self._tracker.files.values() if each.name in self.followed and not self.has_seen(each)]

    def has_seen(self, file: TrackedFile) -> bool:
        """Return whether this version is the last one that was seen, or the list is known not to be followed."""
        followed = self.followed.get(file.name)
        return followed.digest == file.version.digest if followed else self._has_searched(file.name)

    def _has_searched(self, name: str) -> bool:
        return name in self.followed or name in self.unfit or name in self._absent

    def kept(self) -> dict[str, KeptList]:
        """Return the ledgers as they are now."""
        now = time.time()
        kept = {}
        for name, each in self.followed.items():
            is_stored = self._tracker.is_watching and not each.live.rules_write
            kept[name] = KeptList(each.ledger, each.live.is_map, self.worker, now, is_stored)
        return kept

    async def follow(self, session: Session, files: Sequence[TrackedFile], kept: Mapping[str, KeptList]) -> None:
        """Begin to follow these lists, and send them what they lack of the `kept` ledgers."""
        if not files:
            return
        tracker = self._tracker
        references = [each.reference for each in files]
        found = await LiveList.find_all(session, references, await self._written(files), tracker.disk.copy_prefix)
        self._absent.update(each.name for each in files if each.name not in found)
        self.unfit |= {name: TOO_MANY for name, each in found.items() if each.size > MAX_ENTRIES}
        lists = {name: each for name, each in found.items() if name not in self.unfit}
        copies = (name for name, each in found.items() if each.commands.name.startswith(tracker.disk.copy_prefix(name)))
        tracker.note(copies, TrackedFile.found_under_copy)
        kept = {name: each for name, each in kept.items() if name in lists and each.is_map == lists[name].is_map}
        receipts = await receipts_of(session) if kept else set()
        shown = await _shown_of(session, lists)
        for file in files:
            if file.name in lists:
                with self._unfit_if_so(file.name):
                    await self._follow(lists[file.name], file, shown[file.name], kept.get(file.name), receipts)

    async def _written(self, files: Sequence[TrackedFile]) -> set[str]:
        """Return the lists that the configuration itself writes, by a rule or by a Lua script."""
        tracker = self._tracker
        written = set(writing_rules(tracker.text))
        for name in lua_scripts(tracker.text) & tracker.files.keys():
            script = await tracker.disk.content_of(tracker.files[name], tracker.files[name].version.digest) or b""
            written.update(each.name for each in files if may_write(script, each.reference.path.name))
        return written

    async def _follow(
        self, live: LiveList, file: TrackedFile, shown: bytes, kept: KeptList | None, receipts: Collection[str]
    ) -> None:
        disk = self._tracker.disk
        contents = [b"" if each == ABSENT else await disk.content_of(file, each) for each in file.worker.contents]
        known = [] if None in contents else [each or b"" for each in contents]
        wanted = kept.ledger if kept else Ledger()
        followed = await FollowedList.begin(live, shown, known, wanted, self._clock)
        had = wanted
        if kept is not None and kept.worker != self.worker:
            had = wanted.for_file(await followed.file()) if receipt_for(file.name, kept) in receipts else Ledger()
            followed.start_from(had)
        await followed.look(live.session, shown)
        await followed.catch_up(live.session, had, wanted)
        if len(known) == 1:
            followed.digest = file.worker.contents[0]
        self.followed[file.name] = followed

    async def look(self, session: Session, names: Collection[str]) -> None:
        """Note what tools have done to these lists."""
        lists = {name: self.followed[name] for name in names if name in self.followed}
        shown = await _shown_of(session, {name: each.live for name, each in lists.items()})
        for name, each in lists.items():
            with self._unfit_if_so(name):
                await each.look(session, shown.pop(name))

    async def catch_up(self, session: Session, name: str, had: Ledger, wanted: Ledger) -> None:
        if name in self.followed:
            with self._unfit_if_so(name):
                await self.followed[name].catch_up(session, had, wanted)

    async def mend(self, session: Session, names: Collection[str]) -> None:
        for name in self.followed.keys() & names:
            file = self._tracker.files.get(name)
            is_edit_stuck = file is not None and (file.is_rejected or file.disk.is_emptied)
            with self._unfit_if_so(name):
                await self.followed[name].mend(session, is_edit_stuck=is_edit_stuck)

    async def see(self, files: Collection[TrackedFile]) -> None:
        """Note the contents of these records, just after a look."""
        for file in files:
            is_small = file.version.entries <= MAX_ENTRIES
            content = await self._tracker.disk.content_of(file, file.version.digest) if is_small else None
            if followed := self.followed.get(file.name):
                await followed.see(content, file.version.digest)

    @contextmanager
    def _unfit_if_so(self, name: str) -> Iterator[None]:
        try:
            yield
        except Unfit as error:
            self.followed.pop(name, None)
            self.unfit[name] = str(error)
            log.warning("list.entries_lost", file=name, error=str(error), effect="a reload drops its run-time entries")


async def _shown_of(session: Session, lists: Mapping[str, LiveList]) -> dict[str, bytes]:
    """Return the reply to `show` for each list, with few requests whose replies stay below the limit of size."""
    batches: list[list[str]] = []
    size = MAX_ENTRIES
    for name, each in lists.items():
        if size + each.size >= MAX_ENTRIES:
            batches.append([])
            size = 0
        batches[-1].append(name)
        size += each.size
    shown: dict[str, bytes] = {}
    for names in batches:
        shown |= dict(
            zip(names, await session.ask_each([lists[name].commands.line(b"show") for name in names]), strict=True)
        )
    return shown
