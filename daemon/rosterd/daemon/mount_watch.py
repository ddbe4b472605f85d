"""Finds the stale mounts among the files that an operator edits. No edit of such a file reaches the daemon."""

import contextlib
from functools import partial
from pathlib import Path
from typing import Final

from rosterd.config.editing.edits import Edits
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.system import mounts
from rosterd.system.event_loop import pause
from rosterd.system.file_reader import FileReader, FilesHang

CHECK_EVERY_S: Final = 3.0


class MountWatch:
    """Polls the mounts, since the kernel sends no event when the source of a mount is deleted or renamed."""

    def __init__(self, edits: Edits, referenced: FileTracker) -> None:
        self.stale: tuple[mounts.StaleMount, ...] = ()
        self._edits = edits
        self._referenced = referenced
        self._mounted = mounts.MountedFiles()
        self._reader = FileReader()
        self._last_input: tuple[tuple[Path, ...], bytes] | None = None
        """The paths and the kernel's table of mounts at the last search."""

    async def run(self) -> None:
        while True:
            with contextlib.suppress(FilesHang, OSError):  # reading the files reports the first; /proc may be hidden
                await self._check()
            await pause(CHECK_EVERY_S)

    async def _check(self) -> None:
        paths = self._paths()
        table = mounts.TABLE.read_bytes()
        if self.stale or (paths, table) != self._last_input:
            self.stale = await self._reader.run(partial(self._mounted.stale_among, paths, table))
            self._last_input = paths, table

    def _paths(self) -> tuple[Path, ...]:
        """Return the settings, the template with its parts, the files that HAProxy reads, and the certificates."""
        referenced = (each.path for each in self._referenced.references.values())
        certificates = self._edits.rollout.newest.settings.tls.certificates
        return (*self._edits.files, *referenced, *([certificates] if certificates else []))
