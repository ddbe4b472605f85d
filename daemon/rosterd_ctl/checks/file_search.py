"""Finds the files that an app has stored in its container, and that end with it."""

from __future__ import annotations

import posixpath
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Final

from rosterd_ctl.checks import stored_files
from rosterd_ctl.checks.diffs import Diffs
from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.console import waiting
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.container_files import FileStatus, read_status
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT, Container, project_folder
from rosterd_node.lock.protocol import HISTORY

SAMPLES: Final = 8
MAX_FILES: Final = 300
"""So many files are looked at in one folder, and in one container. Each takes a call."""
START_S: Final = 60.0
"""The longest that a new container counts as starting. What it writes meanwhile, its successor will write again."""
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
    may_stop_scripts: bool = True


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
        if with_files := [search for search in own if search.places]:
            found.append(_describe_places(service, with_files))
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
            examples = f", such as {_listed_places([search])}" if search.places else ""
            sentences.append(f"{sentence}{examples}: {listing} lists that")
        elif search.places:
            sentences.append(f"{sentence}: {_listed_places([search])}")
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


def _listed_places(searches: Sequence[_Search]) -> str:
    places = sorted({place for search in searches for place in search.places}, key=lambda path: (path.count("/"), path))
    return first_of(places, _SHOWN_PLACES)


def _describe_places(service: str, searches: Sequence[_Search]) -> Finding:
    fact = f"what it has stored in no volume is deleted with its container: {_listed_places(searches)}"
    remedy = (
        "There may be more, such as logs. Only a mount keeps files: see "
        "docs/guide/data.md#keep-files-that-are-in-no-volume\n"
        "If a path may go, list it in the service's `x-rosterd: {accept: [PATH]}`"
    )
    check = Check.UNCOPIED_FILES if any(search.ending.is_thorough for search in searches) else Check.LOST_FILES
    return Finding(check, service, fact, remedy, any(search.may_stop_scripts for search in searches))


def _describe_unfinished(ending: Ending, check: Check) -> Finding:
    fact = "not all of its files outside the volumes were checked, and they end with its container"
    remedy = f"{docker_on(ending.host.url, 'diff', ending.container.name)} lists them"
    if ending.is_thorough:
        check = Check.UNCOPIED_FILES
    return Finding(check, ending.container.service, fact, remedy, ending.may_stop_scripts)


class _Search:
    """Finds the files and the whole folders that one container has stored."""

    def __init__(self, project: str, ending: Ending, deadline: float) -> None:
        self._project = project
        self._deadline = deadline
        self._calls_left = MAX_FILES
        self._host = ending.host
        self._container = ending.container
        self._has_certain_file = False
        """One was stored outside any start. A restart may only have written the app's own files again."""
        self.ending = ending
        self.places: list[str] = []
        self.is_finished = False

    @property
    def may_stop_scripts(self) -> bool:
        return self.ending.may_stop_scripts and self._has_certain_file

    def run(self, diffs: Diffs) -> None:
        with ignore_failure("a finding says that the search has not ended"):
            changes = diffs.result(self._container, self._deadline - time.monotonic() - _STATUS_S)
            for group in stored_files.groups_of(changes, self._container, self.ending.spared):
                self._search(group, changes.added)
            self.is_finished = True

    def _search(self, group: stored_files.Group, added: frozenset[str]) -> None:
        paths = group.paths if self.ending.is_thorough else group.paths[:SAMPLES]
        files = []
        for path in paths:
            stored_at = self._stored_at(path, is_added=path in added)
            if stored_at is None:
                continue
            files.append(path)
            # Docker notes the time of a start only once the program runs.
            if self.ending.is_thorough or not self._is_in_start(stored_at, self._container.started_at - 1):
                self._has_certain_file = True
            if (group.is_whole and self._has_certain_file) or len(files) > SAMPLES:
                break
        if files and group.is_whole:
            self.places.append(group.folder)
        elif files:
            # With a WAL, the database itself may not have changed since the start.
            databases = [path for path in map(stored_files.database_of, files) if path in group.paths]
            self.places += [*files, *databases]
            if len(group.paths) > len(paths) or len(files) > SAMPLES:
                self.places.append(f"perhaps more in {group.folder}/")

    def _stored_at(self, path: str, *, is_added: bool) -> float | None:
        """Return when the container has written a file; None for any other path, or if a successor would have it."""
        status = self._status(path)
        if status is None or not status.is_regular:
            return None
        if self.ending.is_thorough:
            return status.changed_at if is_added or status.changed_at >= self._created_at else None
        if is_added and status.changed_at < self._created_at:  # a copy has kept the time of its original
            status = self._status(posixpath.dirname(path)) or status
        if status.changed_at < self._created_at or self._is_in_start(status.changed_at, self._created_at):
            return None
        return status.changed_at

    def _is_in_start(self, moment: float, began_at: float) -> bool:
        """Return whether a moment belongs to a start of the container, which ends with its release."""
        latest = moment + 1 if moment.is_integer() else moment  # `docker cp` and tar cut off the fraction
        return began_at <= moment <= began_at + START_S and not began_at < self._released_at < latest

    @cached_property
    def _created_at(self) -> float:
        inspected = self._host.engine.api.inspect_container(self._container.id)
        return datetime.fromisoformat(inspected["Created"]).timestamp()

    @cached_property
    def _released_at(self) -> float:
        """When the last release has ended, by the host's clock."""
        with self._host.engine.mounted(self._host.image, ROOT) as window:
            return self._host.changed_at(window, f"{project_folder(self._project)}/{HISTORY}") or 0.0

    def _status(self, path: str) -> FileStatus | None:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0 or not self._calls_left:
            raise TimeoutError
        self._calls_left -= 1
        return read_status(self._host.engine, self._container.id, path, left_s)
