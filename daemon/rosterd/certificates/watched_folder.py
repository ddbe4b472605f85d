"""The folder of certificates while it changes: when its files are complete, and what they are.

`settling` decides when a file is complete, as for settings and template. Only files that have changed are read again.
Many are read in parts, so that thousands of them are no folder that does not answer. Subfolders are
polled: each watch would take two threads and one of the user's 128 inotify instances.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from rosterd.certificates.certificate import FileResult
from rosterd.certificates.folder import may_matter, read_sources, sources_in
from rosterd.config.files import look_of
from rosterd.config.settling import FileChange, Look, Looks, Settling
from rosterd.config.watcher import Watcher
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.file_stamp import stamp_of

FILES_AT_A_TIME = 200


class WatchedFolder:
    """Knows the state of each file, and what was read from it."""

    def __init__(self, path: Path, clock: Callable[[], float]) -> None:
        """Start without a look at the folder; `clock` is monotonic seconds."""
        self.path = path
        self._clock = clock
        self._reader = FileReader()
        self._settling = Settling({})
        self._results: Mapping[str, tuple[Looks, FileResult]] = {}

    @property
    def due_at(self) -> float | None:
        """When the changed files are complete unless they change again; None if none has changed."""
        return self._settling.due_at

    def note(self, path: Path, change: FileChange) -> None:
        """Note a change of a file, or of the folder itself."""
        if path.parent == self.path and may_matter(path):
            self._settling.note(path, change, self._clock())

    async def watch_by(self, watcher: Watcher) -> None:
        """Have a watcher report changes. If the folder does not answer now, polling finds them."""
        with suppress(FilesHang):
            await self._reader.run(partial(watcher.follow, [self.path]))

    async def has_changed(self) -> bool:
        """Return True once if files have changed and are complete. A folder that does not answer has not changed."""
        settling = self._settling
        try:
            looks = await self._reader.run(partial(_looks_in, self.path, settling.known))
        except FilesHang:
            return False
        settling.known = {**dict.fromkeys(looks, Look()), **settling.known}  # a new file is a changed one
        return settling.look(looks, self._clock())

    async def read(self) -> Mapping[str, FileResult]:
        """Return what the files are, by their names. Raises OSError or `FilesHang` if the folder cannot be read."""
        sources = await self._reader.run(partial(sources_in, self.path))
        looks = await self._reader.run(partial(_looks_in, self.path, self._settling.known))
        if not self._settling.known:
            self._settling.known = looks
        present = {name: {path: looks.get(path, Look()) for path in each.paths} for name, each in sources.items()}
        results = {name: found for name, found in self._results.items() if found[0] == present.get(name)}
        changed = [(name, source) for name, source in sources.items() if name not in results]
        for start in range(0, len(changed), FILES_AT_A_TIME):
            part = await self._reader.run(partial(read_sources, dict(changed[start : start + FILES_AT_A_TIME])))
            results |= {name: (present[name], result) for name, result in part.items()}
        self._results = results
        return {name: results[name][1] for name in sources}


def _looks_in(folder: Path, known: Looks) -> Looks:
    """Return the state of the files of a folder, and of those that were in it."""
    try:
        present = [path for source in sources_in(folder).values() for path in source.paths]
    except OSError:
        present = []
    remembered = (path for path, look in known.items() if look.stamp)
    return {path: _look_of(path, known.get(path)) for path in dict.fromkeys((*remembered, *present))}


def _look_of(path: Path, known: Look | None) -> Look:
    return known if known is not None and known.stamp == stamp_of(path) else look_of(path)
