"""Finds the files that are mounted alone, and whose source the host has replaced since.

Such a mount stays with the inode that it began with. `sed -i`, git and many editors put a new file in its place, and
delete the old one or rename it to a backup. The kernel's table of mounts shows both.
"""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

TABLE: Final = Path("/proc/self/mountinfo")

_DELETED: Final = "//deleted"
_OCTAL: Final = re.compile(r"\\([0-7]{3})")


@dataclass(frozen=True, slots=True)
class StaleMount:
    file: str
    renamed_to: str
    """The present name of its source on the host; empty if that is deleted."""


@dataclass(frozen=True, slots=True)
class _Mount:
    id: int
    source: str
    """Its path within its own file system."""
    point: Path


class MountedFiles:
    """Remembers the name that each mounted file had on the host when it was first seen."""

    def __init__(self) -> None:
        self._first_names: dict[tuple[Path, int], str] = {}
        # A file may come into use after its source was renamed. Until then its mount's number stands for the inode,
        # since a look at the mount of another program could hang.
        self._unused_names: dict[tuple[Path, int], str] = {}

    def stale_among(self, paths: Iterable[Path], table: bytes) -> tuple[StaleMount, ...]:
        """Return the stale mounts of these files, and of the files in these folders. It may block."""
        wanted = {Path(os.path.realpath(path)) for path in paths}
        stale = []
        first_names = {}
        unused_names = {}
        for mount in _mounts_in(table):
            name = Path(mount.source).name
            # A name with a tilde is an editor's backup, also if it was made before this process started.
            earlier_name = self._unused_names.get((mount.point, mount.id), name.removesuffix("~"))
            if mount.point not in wanted and mount.point.parent not in wanted:
                unused_names[mount.point, mount.id] = earlier_name
                continue
            if (inode := _mounted_inode(mount)) is None:
                continue
            key = (mount.point, inode)
            first_names[key] = self._first_names.get(key, earlier_name)
            if mount.source.endswith(_DELETED):
                stale.append(StaleMount(str(mount.point), ""))
            elif name != first_names[key]:
                stale.append(StaleMount(str(mount.point), name))
        self._first_names = first_names
        self._unused_names = unused_names
        return tuple(stale)


def _mounts_in(table: bytes) -> Iterator[_Mount]:
    for line in table.split(b"\n")[:-1]:
        number, _parent, _device, source, point, _rest = line.split(b" ", 5)
        yield _Mount(int(number), _unescaped(source), Path(_unescaped(point)))


def _unescaped(field: bytes) -> str:
    return _OCTAL.sub(lambda found: chr(int(found[1], 8)), os.fsdecode(field))


def _mounted_inode(mount: _Mount) -> int | None:
    """Return the inode of a mounted file; None for a folder, and for a mount that a later one hides."""
    with suppress(OSError):
        if mount.point.is_file() and mount_id_of(mount.point) == mount.id:
            return mount.point.stat().st_ino
    return None


def mount_id_of(path: Path) -> int | None:
    """Return the number of the mount that has this file or link; None if the kernel does not tell. Raises OSError."""
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        facts = Path(f"/proc/self/fdinfo/{descriptor}").read_text(encoding="ascii")
    finally:
        os.close(descriptor)
    found = re.search(r"^mnt_id:\s*(\d+)", facts, re.MULTILINE)
    return int(found[1]) if found else None
