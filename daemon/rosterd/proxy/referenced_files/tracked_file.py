"""What is known of one referenced file, and what comes next for it. Pure.

Each event returns a new record. `step_of` alone says what follows from one:

| the file | its step | who takes it |
|---|---|---|
| has the content that the worker has | `CURRENT` | |
| has a content that HAProxy rejects | `REJECTED` | `rejections.py` puts the last good copy in its place |
| is a list that was cut to nothing in place, as by a failed download | `EMPTIED` | new content, or any reload |
| is a map that names a backend of a rejected edit | `HELD` | the edit's correction, or its undo |
| is any other changed list | `SEND` | `list_updates.py`, through the runtime API |
| is such a list, and its former content has needed a reload | `SEND_OR_RELOAD` | whichever comes first |
| is no list, or the runtime API has declined it | `RELOAD` | `file_reloads.py` |
| is a list that went in, but has no effect on `global` or on open connections | `RELOAD` | likewise |
| is a list that tools cannot find, since the worker has it under a copy's name | `RELOAD` | likewise |

Times are monotonic.
"""

import math
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final, TypeAlias

from rosterd.proxy.referenced_files.references import Kind, Reference
from rosterd.proxy.referenced_files.versions import ABSENT, Version, is_same_file
from rosterd.system.files import Stamp

QUIET_S: Final = 1.5
MAX_WAIT_S: Final = 5.0
"""A changed list waits until it has been quiet, since a script may have a second step, but not for longer than this."""

MAX_JOINT_WAIT_S: Final = 6.0
"""It also waits for the lists that change meanwhile, so that a busy one does not take half of a commit along."""

Connection: TypeAlias = tuple[str, int, int]
"""A client's address and port, and HAProxy's port."""


class Step(Enum):
    CURRENT = auto()
    REJECTED = auto()
    EMPTIED = auto()
    HELD = auto()
    SEND = auto()
    SEND_OR_RELOAD = auto()
    RELOAD = auto()

    @property
    def sends(self) -> bool:
        return self in (Step.SEND, Step.SEND_OR_RELOAD)

    @property
    def reloads(self) -> bool:
        return self in (Step.SEND_OR_RELOAD, Step.RELOAD)


@dataclass(frozen=True, slots=True)
class Rejection:
    """Why HAProxy cannot use the version with this stamp. `at_start` marks an error that `haproxy -c` does not find."""

    stamp: Stamp
    error: str
    at_start: bool = False


@dataclass(frozen=True, slots=True)
class OnDisk:
    version: Version | None = None
    """The last complete one; None until the file is read."""
    changed_at: float = -math.inf
    waits_since: float = -math.inf
    """When the oldest change was read that still waits to be sent."""
    hurried_at: float = -math.inf
    """When an operator has said that this change is complete."""
    is_emptied: bool = False
    is_being_written: bool = False
    is_replaced: bool = False
    """Another file has taken its place since it was read. That may have the same inode number."""
    events: int = 0
    """How often the watcher has seen it closed, replaced or removed."""


@dataclass(frozen=True, slots=True)
class InWorker:
    """What one worker has of the file. Contents are named by their digests."""

    contents: tuple[str, ...] = ()
    """It has one of these, or a mix of them; `ABSENT` is an empty one. There is none if that is unknown."""
    is_examined: bool = False
    at_reload: Version | None = None
    is_torn: bool = False
    """The file was rewritten in place during the reload, so the worker may have a part of it."""
    current_at: float = -math.inf
    """When the content that was sent last was the newest one."""
    declined: str = ""
    """The last content that the runtime API could not apply."""
    held: str = ""
    """A content that names a missing backend."""
    is_read_once: bool = False
    """`global` has read a former content."""
    connected: frozenset[Connection] = frozenset()
    """The connections of edited addresses that a former content has let in."""
    has_copy: bool = False


@dataclass(frozen=True, slots=True)
class TrackedFile:
    """`good` is the digest of the last content that any worker has loaded."""

    reference: Reference
    good: str = ABSENT
    disk: OnDisk = OnDisk()
    worker: InWorker = InWorker()
    rejection: Rejection | None = None

    @property
    def name(self) -> str:
        return self.reference.name

    @property
    def is_list(self) -> bool:
        return self.reference.kind is Kind.LIST

    @property
    def version(self) -> Version:
        return self.disk.version or Version()

    @property
    def is_changed(self) -> bool:
        """Whether the worker is known to lack the file's content, or may lack it."""
        version = self.disk.version
        return self.worker.is_examined and version is not None and self.worker.contents != (version.digest,)

    @property
    def is_rejected(self) -> bool:
        """Whether HAProxy cannot use the present version."""
        version = self.version
        return bool(version.obstacle) or (self.rejection is not None and self.rejection.stamp == version.stamp)

    @property
    def error(self) -> str:
        """Why HAProxy could not use the file. That is over once the file has the worker's content again."""
        return self.version.obstacle or (self.rejection.error if self.rejection and self.is_changed else "")

    @property
    def has_grown(self) -> bool:
        """Whether it was only appended to since the last reload, which may thus have found a part of it."""
        return self.worker.at_reload is not None and self.version.has_grown_from(self.worker.at_reload)

    @property
    def is_unsteady(self) -> bool:
        """Whether a reload might find half of it."""
        return self.disk.is_being_written or (self.worker.is_torn and not self.has_grown)

    # --- events on disk --------------------------------------------------------------------------------------------

    def touched(self, *, is_replaced: bool) -> TrackedFile:
        disk = self.disk
        return replace(self, disk=replace(disk, events=disk.events + 1, is_replaced=disk.is_replaced or is_replaced))

    def with_writer(self, *, is_at_work: bool) -> TrackedFile:
        return replace(self, disk=replace(self.disk, is_being_written=is_at_work))

    def read(self, version: Version, now: float, *, former_entries: int) -> TrackedFile:
        """Return the record with a new version. The one before it, or else the last good one, had `former_entries`."""
        disk, former = self.disk, self.disk.version
        is_in_place = former is None or (is_same_file(former.stamp, version.stamp) and not disk.is_replaced)
        is_empty = self.is_list and version.digest != ABSENT and not version.size
        is_emptied = is_empty and is_in_place and (former_entries > 1 or disk.is_emptied)
        disk = replace(disk, version=version, is_emptied=is_emptied, is_replaced=False)
        if former is None or former.digest != version.digest:
            is_waiting = self.is_changed and step_of(self, is_edit_rejected=True).sends
            disk = disk if is_waiting else replace(disk, waits_since=now, hurried_at=-math.inf)
            disk = replace(disk, changed_at=now)
        is_undone = self.worker.contents == (version.digest,)
        return replace(self, disk=disk, worker=replace(self.worker, declined="") if is_undone else self.worker)

    def unread(self) -> TrackedFile:
        return replace(self, disk=OnDisk(), rejection=None)

    def hurried(self, now: float) -> TrackedFile:
        """Return the record after an operator has said that the file is complete."""
        return replace(self, disk=replace(self.disk, hurried_at=now, is_emptied=False))

    # --- events of a worker ----------------------------------------------------------------------------------------

    def without_worker(self) -> TrackedFile:
        """Return the record while HAProxy is away, which compares the file with what the last worker had."""
        return replace(self, worker=replace(self.worker, is_examined=True))

    def with_new_worker(self) -> TrackedFile:
        return replace(self, worker=InWorker())

    def examined(self, started_at: float, stamp: Stamp | None, copy: str) -> TrackedFile:
        """Return the record for a worker that another has started, at the Unix time `started_at` or later.

        It has the `copy` with this digest, or else the file, if that is older than itself and still has its `stamp`.
        """
        version = self.version
        has_vanished = version.digest == ABSENT and self.good != ABSENT
        is_older = version.changed_at < started_at and version.stamp == stamp and not (has_vanished or version.obstacle)
        digest = copy or (version.digest if is_older else "")
        contents = self.worker.contents or ((digest,) if digest else ())
        return self._with(replace(self.worker, contents=contents, is_examined=True))

    def reloaded(self, before: OnDisk, after: Version | None, copy: str) -> TrackedFile:
        """Return the record after our reload. `after` is the file just then; None if it hangs or is being written."""
        version = before.version or Version()
        if copy or (after is not None and after.stamp == version.stamp):
            return self._with(InWorker((copy or version.digest,), is_examined=True, at_reload=version))
        if after is None:
            return self._with(InWorker(is_examined=True, at_reload=version, is_torn=not version.obstacle))
        is_in_place = is_same_file(after.stamp, version.stamp)
        contents: tuple[str, ...] = ()
        if after.has_grown_from(version):  # perhaps by a rewrite, so the worker may have any beginning of it
            contents = ABSENT, version.digest, after.digest
        elif not is_in_place and self.disk.events == before.events + 1:
            contents = version.digest, after.digest
        return self._with(InWorker(_distinct(contents), is_examined=True, at_reload=version, is_torn=is_in_place))

    def found_under_copy(self) -> TrackedFile:
        return replace(self, worker=replace(self.worker, has_copy=True))

    def sending(self, digest: str) -> TrackedFile:
        contents = self.worker.contents
        return replace(self, worker=replace(self.worker, contents=_distinct((*contents, digest)) if contents else ()))

    def sent(
        self, digest: str, current_at: float, *, is_read_once: bool, connected: Iterable[Connection]
    ) -> TrackedFile:
        worker = replace(
            self.worker,
            contents=(digest,),
            is_torn=False,
            current_at=current_at,
            declined="",
            is_read_once=self.worker.is_read_once or is_read_once,
            connected=self.worker.connected.union(connected),
        )
        return self._with(worker)

    def declined(self, digest: str) -> TrackedFile:
        disk = replace(self.disk, waits_since=self.disk.changed_at, hurried_at=-math.inf)
        return replace(self, disk=disk, worker=replace(self.worker, declined=digest))

    def held(self, digest: str) -> TrackedFile:
        return replace(self, worker=replace(self.worker, held=digest))

    def still_connected(self, connections: Collection[Connection]) -> TrackedFile:
        return replace(self, worker=replace(self.worker, connected=self.worker.connected.intersection(connections)))

    def judged(self, rejection: Rejection | None) -> TrackedFile:
        """Return the record with HAProxy's verdict. A rejected content is no reason for a reload."""
        worker = replace(self.worker, declined="") if rejection else self.worker
        return replace(self, rejection=rejection, worker=worker)

    def _with(self, worker: InWorker) -> TrackedFile:
        """Return the record with what a worker has just got. Only a later change still waits."""
        good = worker.contents[0] if len(worker.contents) == 1 else self.good
        disk = replace(self.disk, waits_since=self.disk.changed_at)
        return replace(self, good=good, disk=disk, worker=worker)


def _distinct(digests: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(digests))


def step_of(file: TrackedFile, *, is_edit_rejected: bool) -> Step:
    """Return what comes next for a file."""
    worker = file.worker
    has_needless_copy = worker.has_copy and not file.disk.is_being_written
    needs_reload = worker.is_read_once or bool(worker.connected) or has_needless_copy
    if not file.is_changed:
        return Step.RELOAD if needs_reload else Step.CURRENT
    if file.is_rejected:
        return Step.REJECTED
    if file.disk.is_emptied:
        return Step.EMPTIED
    if not file.is_list or worker.declined == file.version.digest:
        return Step.RELOAD
    if is_edit_rejected and worker.held == file.version.digest:
        return Step.HELD
    return Step.SEND_OR_RELOAD if needs_reload or worker.declined else Step.SEND


def is_loadable(file: TrackedFile) -> bool:
    """Return whether a reload would do anything for this file."""
    return step_of(file, is_edit_rejected=False) not in (Step.CURRENT, Step.REJECTED)


def sent_together(files: Iterable[TrackedFile], *, is_edit_rejected: bool) -> list[TrackedFile]:
    """Return the lists that go in next. Those that were declined together are tried again only together."""
    steps = [(each, step_of(each, is_edit_rejected=is_edit_rejected)) for each in files if each.is_list]
    lists = [each for each, step in steps if step.sends]
    if any(each.worker.declined for each in lists):
        lists += (each for each, step in steps if step is Step.RELOAD and each.is_changed)
    return lists


def due_at(lists: Collection[TrackedFile], *, is_any_changing: bool) -> float:
    """Return when these lists go in. `is_any_changing` if some list has a change that is not read yet."""
    untried = [each for each in lists if each.worker.declined != each.version.digest]
    if any(each.disk.hurried_at > each.worker.current_at for each in untried):
        return -math.inf
    disks = [each.disk for each in untried]
    oldest = min(each.waits_since for each in disks)
    ripe_at = max(min(each.changed_at + QUIET_S, each.waits_since + MAX_WAIT_S) for each in disks)
    return min(max(ripe_at, oldest + MAX_WAIT_S) if is_any_changing else ripe_at, oldest + MAX_JOINT_WAIT_S)
