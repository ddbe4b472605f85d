"""Finds the files that an app has stored in its container, and that end with it."""

import posixpath
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from typing import Final

from rosterd_ctl.checks import stored_files
from rosterd_ctl.checks.diffs import Diffs
from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.starts import Starts, assumed_end_of_start
from rosterd_ctl.console import waiting
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.container_files import Changes, FileStatus, read_status
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT, Container, project_folder
from rosterd_node.lock.protocol import HISTORY

MAX_NAMED: Final = 8
"""Of more files in one folder, a finding names the folder."""
MAX_UNSAMPLED: Final = 300
"""Up to so many paths of a container are all looked at. Each takes a call."""
_STATUS_S: Final = 0.5
"""The part of the limit that is left for the files, if a diff takes all the rest."""
_SHOWN_PLACES: Final = 12


@dataclass(frozen=True, slots=True)
class Ending:
    """A container that a command removes, and how it is searched."""

    host: Host
    container: Container
    spared: Sequence[str]
    """The paths that are copied, or that may go."""
    is_thorough: bool = False
    """Also count what was written at the start, and look at more than samples: a person is saving its files."""
    served_at: float | None = None
    """When it has first served, if the ledger knows."""


def findings(project: str, endings: Sequence[Ending], diffs: Diffs, limit_s: float, unfinished: Check) -> list[Finding]:
    """Search the containers side by side, and return the stored files of each service.

    `unfinished` is the check for a search that does not end within the limit.
    """
    if not endings:
        return []
    searches: dict[str, list[_Search]] = {}
    for search in _run_searches(project, endings, diffs, limit_s):
        searches.setdefault(search.ending.container.service, []).append(search)
    found = []
    for service, own in searches.items():
        if with_files := [search for search in own if search.stored.names]:
            found.append(_describe_places(service, with_files))
        if of_start := [name for search in own for name in search.of_start.names]:
            fact = f"what it has written only at its start is deleted with its container: {_listed(of_start)}"
            found.append(Finding(Check.START_FILES, service, fact))
        if cut_short := [search.ending for search in own if not search.is_finished]:
            found.append(_describe_unfinished(cut_short[0], unfinished))
    return found


def describe_losses(project: str, endings: Sequence[Ending], diffs: Diffs, limit_s: float) -> list[str]:
    """Return a sentence for each container, on what its removal by hand deletes."""
    sentences = []
    for search in _run_searches(project, endings, diffs, limit_s):
        host = search.ending.host
        name = search.ending.container.name
        sentence = f"Removing {name} on {host.name} deletes what it has stored in no volume"
        listing = docker_on(host.url, "diff", name)
        if not search.is_finished:
            examples = f", such as {_listed(search.stored.names)}" if search.stored.names else ""
            sentences.append(f"{sentence}{examples}: {listing} lists that")
        elif search.stored.names:
            sentences.append(f"{sentence}: {_listed(search.stored.names)}")
        else:
            sentences.append(f"{sentence}, which seems to be no more than logs and temporary files")
    return sentences


def _run_searches(project: str, endings: Sequence[Ending], diffs: Diffs, limit_s: float) -> list[_Search]:
    deadline = time.monotonic() + limit_s
    searches = [_Search(project, ending, deadline) for ending in endings]
    for ending in endings:
        diffs.begin(ending.host, ending.container)
    with waiting("looking for files outside the volumes"):
        in_parallel(lambda search: search.run(diffs), searches)
    return searches


def _listed(places: Iterable[str]) -> str:
    return first_of(sorted(set(places), key=lambda path: (path.count("/"), path)), _SHOWN_PLACES)


def _describe_places(service: str, searches: Sequence[_Search]) -> Finding:
    names = [name for search in searches for name in search.stored.names]
    paths = sorted({path for search in searches for path in search.stored.paths})
    fact = f"what it has stored in no volume is deleted with its container: {_listed(names)}"
    remedy = (
        "There may be more, such as logs. Only a mount keeps files: see "
        "docs/guide/data.md#keep-files-that-are-in-no-volume"
    )
    check = Check.UNCOPIED_FILES if any(search.ending.is_thorough for search in searches) else Check.LOST_FILES
    return Finding(check, service, fact, remedy, paths)


def _describe_unfinished(ending: Ending, check: Check) -> Finding:
    fact = "not all of its files outside the volumes were checked, and they end with its container"
    remedy = f"{docker_on(ending.host.url, 'diff', ending.container.name)} lists them"
    if ending.is_thorough:
        check = Check.UNCOPIED_FILES
    return Finding(check, ending.container.service, fact, remedy)


@dataclass(slots=True)
class _Places:
    """Files and folders. `names` are for a person, and `paths` for `x-rosterd.accept`."""

    names: list[str] = field(default_factory=list)
    paths: list[str] = field(default_factory=list)

    def add(self, group: stored_files.Group, files: Sequence[str]) -> None:
        if not files:
            return
        if group.is_whole:
            self.names.append(group.folder)
            self.paths.append(group.folder)
            return
        # With a WAL, the database itself may not have changed since the start.
        databases = [path for path in map(stored_files.database_of, files) if path in group.paths]
        self.names += [*files[:MAX_NAMED], *databases[:MAX_NAMED]]
        if len(files) > MAX_NAMED:
            self.names.append(f"more in {group.folder.rstrip('/')}/")
            self.paths.append(group.folder)
        else:
            self.paths += map(stored_files.database_of, files)


class _Search:
    """Finds the files and the whole folders that one container has stored."""

    def __init__(self, project: str, ending: Ending, deadline: float) -> None:
        self._project = project
        self._deadline = deadline
        self._host = ending.host
        self._container = ending.container
        self._statuses: dict[str, FileStatus | None] = {}
        self.ending = ending
        self.stored = _Places()
        self.of_start = _Places()
        self.is_finished = False

    def run(self, diffs: Diffs) -> None:
        with ignore_failure("a finding says that the search has not ended"):
            changes = diffs.result(self._container, self._deadline - time.monotonic() - _STATUS_S)
            groups = stored_files.groups_of(changes, self._container, self.ending.spared)
            has_many = sum(len(group.paths) for group in groups) > MAX_UNSAMPLED
            for group in groups:
                self._search(group, self._samples(group, changes) if has_many else group.paths, changes)
            self.is_finished = True

    def _samples(self, group: stored_files.Group, changes: Changes) -> Iterator[str]:
        """Yield a file of each folder and type, and all files of a folder that has got an entry since the start."""
        paths = [path for path in group.paths if not stored_files.is_code_of_image(path, changes.added)]
        samples = stored_files.samples_of(paths)
        for path in paths:
            if self.ending.is_thorough or path in samples or self._has_new_entry(posixpath.dirname(path)):
                yield path

    def _has_new_entry(self, folder: str) -> bool:
        status = self._status(folder)
        return status is None or not self._starts.include(status.changed_at)

    def _search(self, group: stored_files.Group, paths: Iterable[str], changes: Changes) -> None:
        stored = []
        of_start = []
        try:
            for path in paths:
                written_at = self._written_at(path, is_added=path in changes.added)
                if written_at is None:
                    continue
                if not self.ending.is_thorough and self._starts.have_written(path, written_at):
                    of_start.append(path)
                    continue
                stored.append(path)
                if group.is_whole or len(stored) > MAX_NAMED:
                    break
        finally:  # what was found counts, also if the time is up
            self.stored.add(group, stored)
        if not stored:
            self.of_start.add(group, of_start)

    def _written_at(self, path: str, *, is_added: bool) -> float | None:
        """Return when the container has written a file; None for any other path."""
        status = self._status(path)
        if status is None or not status.is_regular:
            return None
        if status.changed_at >= self._created_at:
            return status.changed_at
        if not is_added:
            return None
        folder = self._status(posixpath.dirname(path))  # a copy has kept the time of its original
        return (folder or status).changed_at

    @cached_property
    def _starts(self) -> Starts:
        served_at = self.ending.served_at or assumed_end_of_start(self._created_at, self._released_at())
        return Starts(self._created_at, served_at, self._container.started_at)

    @cached_property
    def _created_at(self) -> float:
        inspected = self._host.engine.api.inspect_container(self._container.id)
        return datetime.fromisoformat(inspected["Created"]).timestamp()

    def _released_at(self) -> float:
        """Return when the last release has ended, by the host's clock."""
        with self._host.engine.mounted(self._host.image, ROOT) as window:
            return self._host.changed_at(window, f"{project_folder(self._project)}/{HISTORY}") or 0.0

    def _status(self, path: str) -> FileStatus | None:
        if path not in self._statuses:
            left_s = self._deadline - time.monotonic()
            if left_s <= 0:
                raise TimeoutError
            self._statuses[path] = read_status(self._host.engine, self._container.id, path, left_s)
        return self._statuses[path]
