"""Replaces whole files, on nodes and in the daemon. Only the modules that run as single files have another writer."""

from __future__ import annotations

import errno
import grp
import os
import pwd
import stat
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class Rights:
    """A file's mode, and its user and group; None stands for those of this process."""

    mode: int
    owner: tuple[int, int] | None = None


PRIVATE: Final = Rights(0o600)


def rights_of(path: Path, of_new: Rights) -> Rights:
    """Return a file's mode and owner; `of_new` if it does not exist."""
    try:
        found = path.stat()
    except FileNotFoundError:
        return of_new
    return Rights(stat.S_IMODE(found.st_mode), (found.st_uid, found.st_gid))


def replace_file(path: Path, content: bytes, rights: Rights = PRIVATE) -> None:
    """Replace a file atomically: a reader, a full disk or a crash finds the old content or the new.

    A temporary file left by a crash is overwritten next time. Raises OSError; the old file then stays.
    """
    candidate = write_beside(path, content, rights, is_flushed=True)
    try:
        candidate.replace(path)
    except BaseException:
        _discard(candidate)
        raise
    flush(path.parent)


def write_durably(path: Path, text: str, *, owner: str = "", is_public: bool = False) -> None:
    """Replace a text file. Only its owner can read it, unless it `is_public`. `owner` names both a user and a group."""
    ids = (pwd.getpwnam(owner).pw_uid, grp.getgrnam(owner).gr_gid) if owner else None
    replace_file(path, text.encode(), Rights(0o644 if is_public else PRIVATE.mode, ids))


def place_beside(path: Path) -> Path:
    """Return the path of a file's temporary successor."""
    return path.with_name(f".{path.name}.new")


def write_beside(path: Path, content: bytes, rights: Rights = PRIVATE, *, is_flushed: bool = False) -> Path:
    """Write the new content of a file beside it, and return where. Unless it `is_flushed`, it may not be on the disk.

    Raises:
        OSError: the content was not written, and nothing of it is left.
    """
    candidate = place_beside(path)
    # Another user may own the folder, and put a link there. So the file is a new one, and is changed by its descriptor.
    candidate.unlink(missing_ok=True)
    descriptor = os.open(candidate, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, PRIVATE.mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            _set_rights(descriptor, rights)
            if is_flushed:
                file.flush()
                os.fsync(descriptor)
    except BaseException:
        _discard(candidate)
        raise
    return candidate


def _discard(candidate: Path) -> None:
    with suppress(OSError):  # the first error is the one to report
        candidate.unlink()


def put_in_place(candidate: Path, path: Path) -> None:
    """Rename a complete file over another one of the same file system, and flush content and name to the disk.

    Raises:
        OSError: the old file stays, and so does the candidate; or the new name may not survive a power failure.
    """
    flush(candidate)
    candidate.replace(path)
    flush(path.parent)


def _set_rights(descriptor: int, rights: Rights) -> None:
    if rights.owner is not None:
        user, group = rights.owner
        # Only root may change the user. The group decides which users may read the file, so it is also tried alone.
        for each in user, -1:
            with suppress(PermissionError):
                os.fchown(descriptor, each, group)
                break
    os.fchmod(descriptor, rights.mode)


def flush(path: Path) -> None:
    """Fsync a file or a directory."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL or not path.is_dir():  # some shared file systems cannot flush a folder
            raise
    finally:
        os.close(descriptor)
