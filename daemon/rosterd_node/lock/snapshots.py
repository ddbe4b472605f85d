"""A project's snapshots on the disk of one host.

    N/          a whole snapshot, which never changes: about.json, a numbered copy of each source, and taken_by
    partial/    one that is being written or deleted; never read
    restoring   the number of a snapshot that is being copied back

Live data is written only while `restoring` exists, and that is created only after the live data has become a snapshot
too. So after a crash, either the live data is whole, or `finish` makes it so.

Nothing here permits a restore that has not begun. Whoever finds a snapshot must assume that newer writes exist.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import time
from dataclasses import asdict, dataclass
from itertools import chain
from typing import TYPE_CHECKING

from rosterd_node.files import write_durably

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence
    from pathlib import Path

FOLDER = "snapshots"
RESTORING = "restoring"
ABOUT = "about.json"
TAKEN_BY = "taken_by"
"""The file with the number of the release that has taken a snapshot."""

# The reasons for a snapshot.
BEFORE_RELEASE = "release"
OF_FAILED_RELEASE = "failed"
BEFORE_RESTORE = "restore"

KEPT = {BEFORE_RELEASE: 3, OF_FAILED_RELEASE: 1, BEFORE_RESTORE: 3}
"""How many of the newest a site keeps, besides those that `retention` spares.

Each reason has its own count, so that no release deletes what a person has set aside.
"""

SPARE_BYTES = 100_000_000
FEW_FILES = 20_000
"""Restoring five times as many can outlast the wait of a held request."""


@dataclass(frozen=True, slots=True)
class Label:
    """What a new snapshot is of, and why it is taken. `release` has last run on the data, or is None if unknown."""

    site: str
    reason: str
    release: int | None


@dataclass(frozen=True, slots=True)
class Copy:
    """A snapshot that exists. `sources` are names of volumes, and paths of the host.

    The fields after `number` are those of about.json. 0.6.0 cannot read that file if it has any other.
    """

    number: int
    site: str
    reason: str
    release: int | None
    taken_at: float
    sources: list[str]
    size: int


def outdated(copies: Sequence[Copy], label: Label, coming: int = 0) -> list[Copy]:
    """Return the oldest snapshots of a site and a reason that exceed the limit, once `coming` more are taken."""
    alike = [copy for copy in copies if copy.site == label.site and copy.reason == label.reason]
    excess = len(alike) + coming - KEPT[label.reason]
    return alike[: max(0, excess)]


def megabytes(size: int) -> str:
    return f"{size / 1e6:,.1f} MB"


class Store:
    """The snapshots in a folder. All methods raise OSError.

    `live` says where each source is mounted. Nothing else may write there while a snapshot is taken or restored.
    """

    def __init__(self, folder: Path, live: Mapping[str, Path]) -> None:
        self._folder = folder
        self._live = live
        self._partial = folder / "partial"
        self._marker = folder / RESTORING

    def copies(self) -> list[Copy]:
        """Return all whole snapshots, the newest last."""
        numbers = sorted(int(about.parent.name) for about in self._folder.glob(f"[0-9]*/{ABOUT}"))
        return [self.copy(number) for number in numbers]

    def copy(self, number: int) -> Copy:
        return Copy(number, **json.loads((self._folder / str(number) / ABOUT).read_bytes()))

    def taken_by(self) -> dict[int, int]:
        """Return the release that has taken each snapshot, as far as that is recorded."""
        return {int(file.parent.name): int(file.read_text()) for file in self._folder.glob(f"[0-9]*/{TAKEN_BY}")}

    def unfinished(self) -> Copy | None:
        """Return the snapshot that is half restored, if there is one.

        The folder is flushed first: a deleted marker that came back after a power cut would undo later writes.
        """
        descriptor = os.open(self._folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
        if not self._marker.exists():
            return None
        return self.copy(int(self._marker.read_text()))

    def require_small(self, max_bytes: int) -> None:
        """Require that the live data has at most so many bytes, and few files. Unlike `du`, this stops there."""
        size = 0
        paths = (path for live in self._live.values() for path in chain([live], live.rglob("*")))
        for count, path in enumerate(paths):
            with contextlib.suppress(FileNotFoundError):  # the site still runs
                size += path.lstat().st_blocks * 512
            if size > max_bytes or count > FEW_FILES:
                limit = megabytes(max_bytes) if size > max_bytes else f"{FEW_FILES:,} files"
                raise OSError(f"it has more than {limit}: `snapshot: true` copies it all the same")

    def require_room(self) -> None:
        """Require room for a snapshot, and for a second one if the release fails. The site may still run."""
        _run("rm", "-rf", self._partial)
        _require_room(self._folder, 2 * _size_of(self._live.values()))
        flush(self._folder)  # now, so that the site's pause does not wait for the images that have just arrived

    def take(self, label: Label, taken_by: int | None = None, spared: Collection[int] = ()) -> None:
        """Take a snapshot of the live data, and delete those that it outdates."""
        self._add(label, taken_by=taken_by)
        self.prune(label, spared)

    def prune(self, label: Label, spared: Collection[int] = ()) -> None:
        """Delete the outdated snapshots. Each loses its number first, so that none is ever seen half deleted."""
        for copy in outdated(self.copies(), label):
            if copy.number not in spared:
                (self._folder / str(copy.number)).rename(self._partial)
                flush(self._folder)
                _run("rm", "-rf", self._partial)

    def restore(self, number: int, aside: Label) -> None:
        """Set the live data aside as a new snapshot, and then replace it with that of snapshot `number`."""
        saved = self._saved_paths(self.copy(number))
        for path in saved.values():
            path.lstat()  # raises if somebody has deleted it
        growth = 0
        for live, path in saved.items():
            growth += max(0, _size_of([path]) - _size_of([live]))
        for live in saved:
            _require_room(live, growth)
        self._add(aside, reserved=growth)
        write_durably(self._marker, str(number))
        self.finish()
        with contextlib.suppress(OSError):  # an error would say that the data is not restored
            self.prune(aside)

    def finish(self) -> None:
        """Copy the snapshot that the marker names over the live data. This may be repeated after a crash."""
        copy = self.unfinished()
        if copy is None:
            return
        for live, path in self._saved_paths(copy).items():
            _run("find", live, "-mindepth", "1", "-delete")  # a mount itself cannot be replaced
            _copy(path, live)
            flush(live)
        self._marker.unlink()
        flush(self._folder)

    def _saved_paths(self, copy: Copy) -> dict[Path, Path]:
        """Return, by the live path of each source, where a snapshot has its copy."""
        folder = self._folder / str(copy.number)
        return {self._live[source]: folder / str(index) for index, source in enumerate(copy.sources)}

    def _add(self, label: Label, reserved: int = 0, taken_by: int | None = None) -> None:
        """Write a new snapshot, which gets its number only once it is whole. `reserved` bytes have to stay free."""
        _run("rm", "-rf", self._partial)
        size = _size_of(self._live.values())
        _require_room(self._folder, size + reserved)
        number = max((copy.number for copy in self.copies()), default=0) + 1
        self._partial.mkdir()
        try:
            for index, live in enumerate(self._live.values()):
                _copy(live, self._partial / str(index))
            about = asdict(label) | {"taken_at": time.time(), "sources": list(self._live), "size": size}
            (self._partial / ABOUT).write_text(json.dumps(about))
            if taken_by is not None:
                (self._partial / TAKEN_BY).write_text(str(taken_by))
            flush(self._folder)
        except OSError:
            _run("rm", "-rf", self._partial)  # the site needs that room
            raise
        self._partial.rename(self._folder / str(number))
        flush(self._folder)


def _size_of(paths: Collection[Path]) -> int:
    """Return the bytes that these paths take on disk. `du` may fail, since a running site deletes files under it."""
    if not paths:
        return 0
    command = ["du", "--summarize", "--block-size=1", *map(str, paths)]
    lines = subprocess.run(command, capture_output=True, check=False).stdout.splitlines()  # noqa: S603  no shell
    return sum(int(line.split()[0]) for line in lines)


def _require_room(path: Path, size: int) -> None:
    needed = size + SPARE_BYTES
    free = shutil.disk_usage(path).free
    if free < needed:
        raise OSError(f"it needs {megabytes(needed)}, and {megabytes(free)} are free: make room on that disk")


def _copy(source: Path, target: Path) -> None:
    """Copy a file or a folder with its owners, modes, times, attributes, both kinds of links, and holes."""
    _run("cp", "--archive", "--reflink=auto", "--no-target-directory", source, target)


def flush(path: Path) -> None:
    _run("sync", "--file-system", path)


def _run(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, errors="replace", check=False)  # noqa: S603  no shell
    if done.returncode:
        raise OSError(done.stderr.partition("\n")[0] or f"{command[0]} has ended with code {done.returncode}")
