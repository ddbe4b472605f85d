"""The files of an edit: reads them, compares them with a folder, puts them in place, and takes them back."""

from __future__ import annotations

import difflib
import os
import stat
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rosterd.errors import EditRefused
from rosterd.system.files import MIB, Rights, flush, place_beside, read_regular, rights_of, write_beside

PUBLIC_MODE: Final = 0o644
PRIVATE_MODE: Final = 0o640
FOLDER_MODE: Final = 0o755
MAX_FILE_BYTES: Final = 1024 * MIB


@dataclass(frozen=True, slots=True)
class File:
    content: bytes
    rights: Rights

    @property
    def is_public(self) -> bool:
        return bool(self.rights.mode & stat.S_IROTH)


@dataclass(frozen=True, slots=True)
class Link:
    target: Path


@dataclass(frozen=True, slots=True)
class Change:
    """`name` is relative to the folder. `old` is None for a file that the edit adds."""

    name: Path
    old: File | Link | None
    new: File


def read_edit(public: Path, private: Path | None, group: int) -> dict[Path, File]:
    """Return the files of both folders by their relative names. Only root and `group` may read the private ones."""
    files = _files_in(public, Rights(PUBLIC_MODE))
    secrets = _files_in(private, Rights(PRIVATE_MODE, (0, group))) if private else {}
    if both := files.keys() & secrets.keys():
        raise EditRefused(f"{min(both)} is both among the public and the private files: remove one of the two")
    return files | secrets


def _files_in(folder: Path, rights: Rights) -> dict[Path, File]:
    return {path.relative_to(folder): File(read_regular(path, MAX_FILE_BYTES), rights) for path in _walk(folder)}


def _walk(folder: Path) -> Iterator[Path]:
    """Yield the files below a folder. Unlike `rglob`, this follows links, and raises for a folder it cannot list."""
    for path in sorted(folder.iterdir()):
        yield from _walk(path) if path.is_dir() else (path,)


def changes_of(files: Mapping[Path, File], folder: Path) -> list[Change]:
    """Return the files that the folder lacks, or has with another content or other rights."""
    changes = []
    for name, file in files.items():
        _require_own_folders(name, folder)
        old = _present(folder / name)
        owner = file.rights.owner or (old.rights.owner if isinstance(old, File) else None)
        new = File(file.content, Rights(file.rights.mode, owner))
        if new != old:
            changes.append(Change(name, old, new))
    return changes


def _require_own_folders(name: Path, folder: Path) -> None:
    """Refuse a file behind a link: the trial's copy of the folder would lead to the real file."""
    for parent in name.parents[:-1]:
        if (folder / parent).is_symlink():
            raise EditRefused(f"{folder / parent} is a link: make it a folder, or leave {name} out of the edit")


def _present(path: Path) -> File | Link | None:
    if path.is_symlink():
        return Link(path.readlink())
    if not path.exists():
        return None
    return File(read_regular(path, MAX_FILE_BYTES), rights_of(path, Rights(PUBLIC_MODE)))


def install(changes: Iterable[Change], folder: Path) -> None:
    """Put the new files in place; those that the edit adds come first, since the others may name them."""
    ordered = sorted(changes, key=lambda change: change.old is not None)
    _replace({folder / change.name: change.new for change in ordered})


def put_back(changes: Iterable[Change], folder: Path) -> None:
    """Restore the files that the edit has replaced."""
    _replace({folder / change.name: change.old for change in changes if change.old is not None})


def remove_added(changes: Iterable[Change], folder: Path) -> None:
    """Remove the files that the edit has added."""
    for change in changes:
        if change.old is None:
            (folder / change.name).unlink(missing_ok=True)


def _replace(files: Mapping[Path, File | Link]) -> None:
    """Write all files before any is renamed, so that the daemon reads them together, and a full disk changes none."""
    try:
        for path, file in files.items():
            _write_successor(path, file)
        for path in files:
            place_beside(path).replace(path)
    finally:
        for path in files:
            with suppress(OSError):
                place_beside(path).unlink()
    for parent in {path.parent for path in files}:
        flush(parent)


def _write_successor(path: Path, file: File | Link) -> None:
    for parent in reversed(path.parents):
        if not parent.exists():
            parent.mkdir()
            parent.chmod(FOLDER_MODE)
    if isinstance(file, Link):
        place_beside(path).symlink_to(file.target)
    else:
        flush(write_beside(path, file.content, file.rights))


def diff_of(change: Change, folder: Path) -> list[str]:
    """Return the lines of a unified diff. It shows no content that is private, before or after the edit."""
    path = os.fspath(folder / change.name)
    versions = (change.old if isinstance(change.old, File) else File(b"", Rights(PUBLIC_MODE)), change.new)
    if not all(each.is_public for each in versions):
        return [f"{path} is private, and changes"]
    if any(b"\0" in each.content for each in versions):
        return [f"{path} is binary, and changes"]
    old, new = (each.content.decode(errors="replace").splitlines() for each in versions)
    return list(difflib.unified_diff(old, new, path, path, lineterm="")) or [f"{path} keeps its lines, and changes"]
