"""Reading regular files only.

A FIFO ends only when its writer closes it, a device may have no end, and opening a device can have effects. So only
regular files are opened; links are followed.
"""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path
from typing import cast

from rosterd.system.bounded_input import MIB, decoded, too_large

MAX_BYTES = 16 * MIB

_KINDS = {
    stat.S_IFIFO: "a FIFO",
    stat.S_IFSOCK: "a socket",
    stat.S_IFCHR: "a device",
    stat.S_IFBLK: "a device",
    stat.S_IFDIR: "a directory",
}


def read_regular(path: Path, max_bytes: int = MAX_BYTES) -> bytes:
    """Return the content of a regular file; raise OSError for anything else, with its kind as `strerror`."""
    _require_regular(path.stat())  # opening a device can have effects
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(descriptor, "rb") as file:
        _require_regular(os.fstat(descriptor))  # it may have been replaced
        content = cast("bytes | None", file.read(max_bytes + 1))
    if content is None:  # some files of /proc are regular and wait for content, such as /proc/kmsg
        raise OSError(errno.EAGAIN, "it has no content yet: put a regular file in its place")
    if len(content) > max_bytes:
        raise too_large(max_bytes)
    return content


def read_text(path: Path, max_bytes: int = MAX_BYTES) -> str:
    """Return the text of a regular file; raises as `read_regular` and `decoded` do."""
    return decoded(read_regular(path, max_bytes))


def _require_regular(found: os.stat_result) -> None:
    if not stat.S_ISREG(found.st_mode):
        kind = _KINDS.get(stat.S_IFMT(found.st_mode), "something else")
        raise OSError(errno.EINVAL, f"it is {kind}: put a regular file in its place")
