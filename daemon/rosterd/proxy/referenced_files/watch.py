"""Watches the referenced files, and has the tracker read each one when its writer has finished.

Each file settles by itself, so one that never rests holds up no other. Polling finds what the watcher misses.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from rosterd.proxy.referenced_files.references import Kind, Reference
from rosterd.proxy.referenced_files.tracked_file import TrackedFile
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.referenced_files.versions import Version, files_of, is_same_file
from rosterd.system.event_loop import next_time
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.files import Stamp
from rosterd.system.settling import OPEN_QUIET_S, FileChange, FileState, Settling
from rosterd.system.watcher import REPORTS_ONLY_WRITES, Watcher

POLL_EVERY_S: Final = 1.0

WRITER_PATIENCE_S: Final = 300.0 if REPORTS_ONLY_WRITES else OPEN_QUIET_S
"""How long a writer may keep a changed file open. A download may stall, and half of a list is often valid."""

RESTLESS_WRITES: Final = 3
RESTLESS_WITHIN_S: Final = 10.0
"""A file that was rewritten in place so often within this time may be again at any moment. Appends do not count."""

_NEW: Final = frozenset({FileChange.CREATED, FileChange.REPLACED, FileChange.GONE})


class _WatchedFile:
    def __init__(self, reference: Reference) -> None:
        self.reference = reference
        self.settling = Settling({}, WRITER_PATIENCE_S)
        self.rewritten_at = deque[float](maxlen=RESTLESS_WRITES)
        self.polled_stamp: Stamp = ()
        self.was_truncated = False
        """Whether the file was seen smaller than its last version."""
        self.paths = frozenset({reference.path})
        """The file, and those that HAProxy reads with it, such as a key."""
        self._is_directory = False

    def is_concerned_by(self, path: Path) -> bool:
        """Each event in a directory is followed by one for the directory itself, which looks like a write."""
        if path.parent == self.reference.path:
            self._is_directory = True
            return True
        return path in self.paths and not self._is_directory

    def note_version(self, before: Version, after: Version, now: float) -> None:
        is_appended = after.has_grown_from(before) and not self.was_truncated
        if is_same_file(before.stamp, after.stamp) and not is_appended:
            self.rewritten_at.append(now)
        self.was_truncated = False

    def is_restless(self, now: float) -> bool:
        return len(self.rewritten_at) == RESTLESS_WRITES and now < self.rewritten_at[0] + RESTLESS_WITHIN_S


class FileWatch:
    def __init__(self, tracker: FileTracker, clock: Callable[[], float]) -> None:
        self._tracker = tracker
        self._clock = clock
        self._files: dict[str, _WatchedFile] = {}
        self._by_path: dict[Path, list[_WatchedFile]] = {}
        self._follower = FileReader()
        self._must_follow = False
        self._noted = asyncio.Event()

    @property
    def unfinished(self) -> list[str]:
        """The files that a writer has changed and not yet closed, unless that is their usual state."""
        now = self._clock()
        return [name for name, file in self._files.items() if file.settling.has_writer and not file.is_restless(now)]

    @property
    def just_rewritten(self) -> list[str]:
        """The restless files that their writer has closed, and that only this watch will read, in a moment."""
        now = self._clock()
        restless = {name: file.settling for name, file in self._files.items() if file.is_restless(now)}
        return [name for name, settling in restless.items() if settling.is_under_way and not settling.has_writer]

    async def unread_restless(self) -> list[str]:
        """Return the restless files whose newest content is not read yet, although its events may be over or late."""
        tracker, now = self._tracker, self._clock()
        restless = [file.reference for file in self._files.values() if file.is_restless(now)]
        stamps = await tracker.disk.stamps_of(restless) if restless else {}
        return [name for name, stamp in stamps.items() if stamp != (self._version_of(name) or Version()).stamp]

    @property
    def is_any_list_changing(self) -> bool:
        """Whether a list has a change that is not read yet."""
        return any(file.settling.is_under_way and file.reference.kind is Kind.LIST for file in self._files.values())

    def update(self) -> None:
        """Follow a change of the tracker's files, or of whether they are to be watched."""
        if self._wanted() != {name: file.reference for name, file in self._files.items()}:
            self._noted.set()

    async def run(self, on_change: Callable[[str], object]) -> None:
        """Call `on_change` with the name of each file that has a new version, or whose writer has begun or ended."""
        while True:
            while not self._wanted():
                self._files = {}
                self._noted.clear()
                await self._noted.wait()
            watcher = Watcher()
            self._must_follow = True
            with watcher.watching(self._note):
                while self._wanted():
                    self._noted.clear()
                    await self._poll(watcher, on_change)
                    await self._wait()

    def _wanted(self) -> Mapping[str, Reference]:
        tracker = self._tracker
        return {**tracker.awaited, **tracker.references} if tracker.is_watching else {}

    def _note(self, path: Path, change: FileChange) -> None:
        for file in (*self._by_path.get(path, ()), *self._by_path.get(path.parent, ())):
            if file.is_concerned_by(path):
                had_writer = file.settling.has_writer
                file.settling.note(file.reference.path, change, self._clock())
                if not (had_writer and file.settling.has_writer):  # a large file is written in thousands of steps
                    self._noted.set()
                if change is not FileChange.WRITTEN:
                    self._tracker.note([file.reference.name], partial(TrackedFile.touched, is_replaced=change in _NEW))
                self._note_writer(file)

    def _note_writer(self, file: _WatchedFile) -> None:
        name = file.reference.name
        is_at_work = file.settling.has_writer or file.is_restless(self._clock())
        if (tracked := self._tracker.files.get(name)) and tracked.disk.is_being_written != is_at_work:
            self._tracker.note([name], partial(TrackedFile.with_writer, is_at_work=is_at_work))

    async def _poll(self, watcher: Watcher, on_change: Callable[[str], object]) -> None:
        self._take_wanted()
        if self._must_follow or not watcher.is_complete:
            await self._follow(watcher)
        changed = []
        states = await self._tracker.disk.states_of(file.reference for file in self._files.values())
        for name, file in self._files.items():
            before = self._version_of(name)
            await self._read_if_complete(file, states.get(name))
            self._note_writer(file)
            if self._version_of(name) != before:
                changed.append(name)
        for name in changed:  # only now, or each file of a large commit would cause a pass over all files
            on_change(name)
        if changed or self._must_follow:
            await self._follow(watcher)
        if changed:
            await self._tracker.prune()

    def _version_of(self, name: str) -> Version | None:
        tracked = self._tracker.files.get(name)
        return tracked.disk.version if tracked else None

    def _take_wanted(self) -> None:
        known = self._files
        self._files = {}
        for name, reference in self._wanted().items():
            is_known = name in known and known[name].reference == reference
            self._files[name] = known[name] if is_known else _WatchedFile(reference)
        self._must_follow |= self._files != known

    async def _follow(self, watcher: Watcher) -> None:
        """Renew the watches: after a change, a link may lead elsewhere or a folder may be another one."""
        self._must_follow = False
        files = []
        for name, file in self._files.items():
            version = self._version_of(name)
            if file.reference.kind is not Kind.LUA_PATH and not (version and version.obstacle):
                files.append(file)

        def follow() -> None:
            by_path: dict[Path, list[_WatchedFile]] = {}
            for file in files:
                if not file.reference.path.is_dir():
                    file.paths = frozenset(files_of(file.reference))
                for path in file.paths:
                    by_path.setdefault(path, []).append(file)
            self._by_path = by_path
            watcher.follow(path for file in files for path in file.paths)

        with suppress(FilesHang, OSError):  # polling goes on
            await self._follower.run(follow)

    async def _read_if_complete(self, file: _WatchedFile, state: FileState | None) -> None:
        """Read a file that has changed, unless its writer is at work. It has no `state` if it hangs."""
        tracker = self._tracker
        reference = file.reference
        name = reference.name
        settling = file.settling
        if state is None:
            await tracker.read(name, lambda _: False)  # it fails at once, and notes that
            return
        known = self._version_of(name)
        if known is not None and state.size < known.size:
            file.was_truncated = True
        if state.stamp != file.polled_stamp:
            file.polled_stamp = state.stamp
            self._must_follow = True
        if not settling.known:
            settling.known = {reference.path: state}
        is_complete = settling.look({reference.path: state}, self._clock())
        is_unread = known is None or known.stamp != state.stamp or bool(known.obstacle)
        if not is_unread or (settling.is_under_way and not is_complete):
            return
        if not await tracker.read(name, lambda version: version.stamp == state.stamp and not settling.has_writer):
            settling.note(reference.path, FileChange.TOUCHED, self._clock())
        elif known is not None:
            file.note_version(known, self._version_of(name) or known, self._clock())

    async def _wait(self) -> None:
        now = self._clock()
        due = (file.settling.due_at for file in self._files.values())
        poll_at = min((next_time(now, POLL_EVERY_S), *(at for at in due if at is not None and at > now)))
        with suppress(TimeoutError):
            async with asyncio.timeout(poll_at - now):
                await self._noted.wait()
