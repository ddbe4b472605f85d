"""Writes whole files. Only the modules that also run as single files have writers of their own."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def write_durably(path: Path, text: str, *, owner: str = "", is_public: bool = False) -> None:
    """Replace a file in one step, so that it has the new text also after a power loss.

    Only its owner can read the file, unless it `is_public`. `owner` names both a user and a group.
    """
    candidate = path.with_name(f".{path.name}.new")
    # Another user may own the folder, and put a link there. So the file is a new one, and is changed by its descriptor.
    candidate.unlink(missing_ok=True)
    descriptor = os.open(candidate, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            if owner:
                shutil.chown(descriptor, owner, owner)
            if is_public:
                os.fchmod(descriptor, 0o644)
            file.write(text)
            file.flush()
            os.fsync(descriptor)
        candidate.replace(path)
    except BaseException:
        with contextlib.suppress(OSError):
            candidate.unlink()
        raise
    _flush_folder(path.parent)


def _flush_folder(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some shared file systems cannot flush a folder
            raise
    finally:
        os.close(descriptor)
