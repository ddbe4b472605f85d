"""The files of an edit: reads them, compares them with a folder, puts them in place, and takes them back.

| the folder has | the file gets |
|---|---|
| nothing | 0644; 0640 for root and the daemon's group if it comes from `--private`, or if its source hides it |
| a file | its rights, unless `--private` has to hide it |
| a link | the rights of the target, which must not show more in the folder than they did there |
"""

import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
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
    is_private: bool = field(default=False, compare=False)
    """True if its mode or one of its folders hides it from other users."""

    @property
    def digest(self) -> str:
        return sha256(self.content).hexdigest()


@dataclass(frozen=True, slots=True)
class Link:
    target: Path
    file: File | None
    """None if the target is missing."""


@dataclass(frozen=True, slots=True)
class Change:
    """`name` is relative to the folder. `old` is None for a file that the edit adds, `new` for one that it deletes."""

    name: Path
    old: File | Link | None
    new: File | None

    @property
    def old_file(self) -> File | None:
        return self.old.file if isinstance(self.old, Link) else self.old


@dataclass(frozen=True, slots=True)
class Edit:
    """The operator's files and subfolders, by their relative names. `secrets` are the names from `--private`."""

    files: Mapping[Path, File]
    subfolders: frozenset[Path]
    secrets: frozenset[Path]
    has_private_folder: bool


def read_edit(public: Path, private: Path | None) -> Edit:
    files, subfolders = _read_folder(public)
    secrets, further = _read_folder(private) if private else ({}, frozenset[Path]())
    if both := files.keys() & secrets.keys():
        raise EditRefused(f"{min(both)} is both among the public and the private files: remove one of the two")
    return Edit(files | secrets, subfolders | further, frozenset(secrets), has_private_folder=private is not None)


def _read_folder(folder: Path) -> tuple[dict[Path, File], frozenset[Path]]:
    names = [path.relative_to(folder) for path in _walk(folder)]
    subfolders = frozenset(name for name in names if (folder / name).is_dir())
    return {name: _read(folder, name) for name in names if name not in subfolders}, subfolders


def _walk(folder: Path) -> Iterator[Path]:
    """Yield all that is below a folder. Unlike `rglob`, this follows links, and raises for a folder it cannot list."""
    for path in sorted(folder.iterdir()):
        yield path
        if path.is_dir():
            yield from _walk(path)


def _read(folder: Path, name: Path) -> File:
    path = folder / name
    try:
        content = read_regular(path, MAX_FILE_BYTES)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None
    rights = rights_of(path, Rights(PUBLIC_MODE))
    return File(content, rights, not rights.mode & stat.S_IROTH or _is_closed(path.resolve().parent, folder))


def _is_closed(place: Path, folder: Path) -> bool:
    """Return whether others cannot enter a place. `folder` and those above it do not count: it may be temporary."""
    top = folder.resolve()
    own = (each for each in (place, *place.parents) if not top.is_relative_to(each))
    return any(not each.stat().st_mode & stat.S_IXOTH for each in own if each.exists())


def present(folder: Path, name: Path) -> File | Link | None:
    """Return what the folder has under this name."""
    path = folder / name
    file = _read(folder, name) if path.exists() else None
    return Link(path.readlink(), file) if path.is_symlink() else file


def changes_of(edit: Edit, folder: Path, group: int) -> list[Change]:
    """Return the files that the folder lacks, that have another content, or that become private for `group`."""
    changes = []
    for name, source in edit.files.items():
        _require_own_folders(name, folder)
        old = present(folder, name)
        file = old.file if isinstance(old, Link) else old
        is_secret = name in edit.secrets
        is_open = file is not None and bool(file.rights.mode & stat.S_IROTH)
        if file and file.content == source.content and not (is_secret and is_open):
            continue
        if file is None:
            must_hide = is_secret or source.is_private
        else:
            must_hide = is_open and (is_secret or (isinstance(old, Link) and file.is_private))
        rights = Rights(PRIVATE_MODE, (0, group)) if must_hide else file.rights if file else Rights(PUBLIC_MODE)
        is_private = not rights.mode & stat.S_IROTH or _is_closed((folder / name).parent.resolve(), folder)
        changes.append(Change(name, old, File(source.content, rights, is_private)))
    return changes


def link_above(name: Path, folder: Path) -> Path | None:
    """Return the subfolder on the way to a file that is a link. Through it, the trial's copy leads to the real file."""
    return next((folder / parent for parent in name.parents[:-1] if (folder / parent).is_symlink()), None)


def _require_own_folders(name: Path, folder: Path) -> None:
    if link := link_above(name, folder):
        raise EditRefused(f"{link} is a link: make it a folder, or leave {name} out of the edit")


def install(changes: Sequence[Change], folder: Path) -> None:
    """Put the new files in place. Added files come first and deleted ones go last, since the others may name them."""
    ordered = sorted(changes, key=lambda change: change.old is not None)
    replace_all({folder / change.name: change.new for change in ordered if change.new is not None})
    _remove([folder / change.name for change in changes if change.new is None])


def put_back(changes: Iterable[Change], folder: Path) -> None:
    """Restore the files that the edit has deleted or replaced."""
    ordered = sorted(changes, key=lambda change: change.new is not None)
    replace_all({folder / change.name: change.old for change in ordered if change.old is not None})


def remove_added(changes: Iterable[Change], folder: Path) -> None:
    """Remove the files that the edit has added, also those that a killed run has not renamed yet."""
    added = [folder / change.name for change in changes if change.old is None]
    _remove([*added, *map(place_beside, added)])


def _remove(paths: Iterable[Path]) -> None:
    for path in paths:
        with suppress(FileNotFoundError):
            path.unlink()
            flush(path.parent)


def replace_all(files: Mapping[Path, File | Link]) -> None:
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
            flush(parent.parent)
    if isinstance(file, Link):
        place_beside(path).unlink(missing_ok=True)
        place_beside(path).symlink_to(file.target)
    else:
        flush(write_beside(path, file.content, file.rights))
