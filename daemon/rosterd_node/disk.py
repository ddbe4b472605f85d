"""Tells whether a disk is full. `python -m rosterd_node.disk FOLDER...` prints the folders on a full one."""

from __future__ import annotations

import os
import sys
from pathlib import Path

MIN_FREE_BYTES = 32 * 1024 * 1024
"""A full disk has a little room now and then, as when a log is rotated."""
MIN_FREE_SHARE = 0.05
"""For a disk so small that `MIN_FREE_BYTES` is much of it."""


def is_full(folder: Path) -> bool:
    """Return whether the disk of a folder lacks space or inodes; False if the folder cannot be examined."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return False
    min_free_bytes = min(MIN_FREE_BYTES, MIN_FREE_SHARE * disk.f_blocks * disk.f_frsize)
    lacks_space = disk.f_bavail * disk.f_frsize < min_free_bytes
    lacks_inodes = disk.f_files > 0 and disk.f_favail == 0  # some file systems count none
    return lacks_space or lacks_inodes


if __name__ == "__main__":
    sys.stdout.write(" ".join(folder for folder in sys.argv[1:] if folder and is_full(Path(folder))))
