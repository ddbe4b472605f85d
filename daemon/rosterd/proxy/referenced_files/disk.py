"""Reads referenced files and their copies, beside the event loop and with a deadline."""

import os
from collections.abc import Collection, Iterable, Mapping
from functools import partial
from pathlib import Path

import structlog

from rosterd.proxy.referenced_files.references import Reference
from rosterd.proxy.referenced_files.store import Store
from rosterd.proxy.referenced_files.tracked_file import TrackedFile
from rosterd.proxy.referenced_files.versions import ABSENT, Readers, Version, read_version, state_of
from rosterd.system.file_reader import FilesHang
from rosterd.system.files import Stamp, read_regular, stamp_of
from rosterd.system.settling import FileState

log = structlog.get_logger(__name__)


class Disk:
    def __init__(self, store: Store, readers: Readers) -> None:
        self.copy_prefix = store.copy_prefix
        self._store = store
        self._readers = readers
        self._uncopied: set[str] = set()
        """The files whose copy has failed. Their next read, as before a reload, tries again."""
        self._copy_error = ""

    async def states_of(self, references: Iterable[Reference]) -> dict[str, FileState]:
        """Return the present states by name. That of a file that hangs is missing."""
        return await self._readers.run_all({each.name: partial(state_of, each) for each in references})

    async def stamps_of(self, references: Collection[Reference]) -> dict[str, Stamp | None]:
        """Return the present stamps by name; None for a file that hangs."""
        states = await self.states_of(references)
        return {each.name: states[each.name].stamp if each.name in states else None for each in references}

    def is_read(self, file: TrackedFile, stamp: Stamp | None) -> bool:
        """Return whether the file with this stamp needs no further read."""
        known = file.disk.version
        return known is not None and known.stamp == stamp and not known.obstacle and file.name not in self._uncopied

    async def version_of(self, reference: Reference, known: Version | None, *, with_copy: bool) -> Version | None:
        """Return the present version; None if it changed while it was read."""
        errors: list[OSError] = []

        def keep(digest: str, contents: Mapping[Path, bytes]) -> None:
            try:
                if with_copy:
                    self._store.keep(reference, digest, contents)
            except OSError as error:
                errors.append(error)

        try:
            version = await self._readers.run(reference.name, partial(read_version, reference, known, keep))
        except FilesHang as error:
            version = Version(obstacle=str(error))
        if errors:
            self._uncopied.add(reference.name)
            self._log_once(errors[0])
        elif version is not None:
            self._uncopied.discard(reference.name)
        return version

    def copy_of(self, name: str, digest: str) -> str:
        """Return the path of a copy; empty if there is none."""
        path = self._store.copy_path(name, digest)
        return str(path) if os.access(path, os.R_OK) else ""

    async def content_of(self, file: TrackedFile, digest: str) -> bytes | None:
        """Return a content of a list: from its copy, or from the file if that still has it. None if neither has."""

        def read() -> bytes | None:
            copy = self.copy_of(file.name, digest)
            path = Path(copy or file.reference.path)
            content = read_regular(path, path.stat().st_size)
            return content if copy or (digest, stamp_of(path)) == (file.version.digest, file.version.stamp) else None

        try:
            return None if digest == ABSENT else await self._readers.run(file.name, read)
        except FilesHang, OSError:
            return None

    async def prune(self, digests: Collection[tuple[str, str]], paths: Collection[str]) -> None:
        """Remove all copies but those with these names and digests, or with these paths."""

        def remove_others() -> None:
            self._store.prune([*(self._store.copy_path(*each) for each in digests), *map(Path, paths)])

        try:
            await self._readers.run("", remove_others)
        except FilesHang as error:
            self._log_once(error)

    def _log_once(self, error: Exception) -> None:
        if str(error) != self._copy_error:
            log_store_error(error)
        self._copy_error = str(error)


def log_store_error(error: Exception) -> None:
    effect = "if HAProxy rejects a file, it may not reload or restart until that file is corrected"
    log.warning("file.backup_failed", error=str(error), effect=effect)
