"""Finds the files that an app has stored in its container, and that end with it."""

from __future__ import annotations

import posixpath
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from functools import cached_property
from itertools import islice
from typing import Final

from rosterd_ctl.checks import stored_files
from rosterd_ctl.checks.consent import Consent
from rosterd_ctl.checks.diffs import Diffs
from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.console import waiting
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.container_files import FileStatus, read_status
from rosterd_ctl.remote.engine import TIMEOUT_S, ignore_failure
from rosterd_ctl.remote.hosts import Host, host_named
from rosterd_ctl.remote.running import ROOT, Container, project_folder
from rosterd_node.lock.protocol import HISTORY

LIMIT_S: Final = 2.0
"""For all containers together, unless the result can become a question."""
SAMPLES: Final = 8
MAX_FILES: Final = 300
"""So many files are looked at in one folder, and in one container. Each takes a call."""
START_S: Final = 60.0
"""The longest that a container counts as starting. What it writes meanwhile, its successor will write again."""
_STATUS_S: Final = 0.5
"""The part of the limit that is left for the files, if a diff takes all the rest."""
_SHOWN_PLACES: Final = 12


def findings(
    proposal: Proposal,
    hosts: Sequence[Host],
    diffs: Diffs,
    being_saved: Mapping[str, Sequence[str]],
    consent: Consent,
    *,
    is_dry_run: bool,
) -> Iterator[Finding]:
    """Yield the stored files of each service, apart from the accepted ones and the targets that are `being_saved`."""
    waits = is_dry_run or bool(being_saved) or consent.needs_answer(Check.LOST_FILES)
    deadline = time.monotonic() + (TIMEOUT_S if waits else LIMIT_S)
    searches: dict[str, list[_Search]] = {}
    for state, container in stored_files.replaced_containers(proposal):
        host = host_named(hosts, state.name)
        service = container.service
        spared = [*being_saved.get(service, ()), *consent.dispensable_paths(service)]
        search = _Search(proposal.project.name, host, container, spared, deadline, is_thorough=service in being_saved)
        searches.setdefault(service, []).append(search)
        diffs.begin(host, container)
    if not searches:
        return
    with waiting("looking for files outside the volumes"):
        in_parallel(lambda search: search.run(diffs), [search for own in searches.values() for search in own])
    for service, own in searches.items():
        yield from _describe_places(service, own)
        yield from (_describe_unfinished(search, consent) for search in own if not search.is_finished)


def _describe_places(service: str, searches: Sequence[_Search]) -> Iterator[Finding]:
    places = sorted({place for search in searches for place in search.places}, key=lambda path: (path.count("/"), path))
    if not places:
        return
    fact = f"what it has stored in no volume is deleted with the old container: {first_of(places, _SHOWN_PLACES)}"
    remedy = (
        "To keep a folder, mount a volume there. To keep a file, mount it, or its folder if that has no code\n"
        "If a path may go, list it in the service's `x-rosterd: {accept: [PATH]}`"
    )
    yield Finding(Check.UNCOPIED_FILES if searches[0].is_thorough else Check.LOST_FILES, service, fact, remedy)


def _describe_unfinished(search: _Search, consent: Consent) -> Finding:
    """Return the finding for a search that has not ended. It is a question wherever stored files would be one."""
    if search.is_thorough:
        check = Check.UNCOPIED_FILES
    elif consent.needs_answer(Check.LOST_FILES):
        check = Check.UNCHECKED_FILES
    else:
        check = Check.SKIPPED_SEARCH
    fact = "not all of its files outside the volumes were checked, and they end with the old container"
    remedy = f"{docker_on(search.host.url, 'diff', search.container.name)} lists them"
    return Finding(check, search.container.service, fact, remedy)


class _Search:
    """Finds the files and the whole folders that one container has stored, outside the `spared` paths.

    A thorough search also counts what was written at the start, and looks at more than samples. It is for a person who
    is saving the container's files, and has this one chance.
    """

    def __init__(
        self,
        project: str,
        host: Host,
        container: Container,
        spared: Sequence[str],
        deadline: float,
        *,
        is_thorough: bool,
    ) -> None:
        self._project, self._spared, self._deadline = project, spared, deadline
        self._calls_left = MAX_FILES
        self.host, self.container, self.is_thorough = host, container, is_thorough
        self.places: list[str] = []
        self.is_finished = False

    def run(self, diffs: Diffs) -> None:
        with ignore_failure("a finding says that the search has not ended"):
            changes = diffs.result(self.container, self._deadline - time.monotonic() - _STATUS_S)
            for group in stored_files.groups_of(changes, self.container, self._spared):
                self._search(group, changes.added)
            self.is_finished = True

    def _search(self, group: stored_files.Group, added: frozenset[str]) -> None:
        paths = group.paths if self.is_thorough else group.paths[:SAMPLES]
        stored = (path for path in paths if self._is_stored(path, is_added=path in added))
        if group.is_whole:
            if any(stored):
                self.places.append(group.folder)
        elif files := list(islice(stored, SAMPLES)):
            self.places += files
            if len(group.paths) > len(paths) or any(stored):
                self.places.append(f"perhaps more in {group.folder}/")

    def _is_stored(self, path: str, *, is_added: bool) -> bool:
        """Return whether a path is a file that the container has written, and that its successor would lack."""
        status = self._status(path)
        if status is None or not status.is_regular:
            return False
        if self.is_thorough:
            return is_added or status.changed_at >= self._created_at
        if is_added and status.changed_at < self._created_at:  # a copy has kept the time of its original
            status = self._status(posixpath.dirname(path)) or status
        return status.changed_at >= self._created_at and not self._was_starting(status.changed_at)

    def _was_starting(self, moment: float) -> bool:
        """Return whether a moment belongs to the container's first or latest start, which ends with its release."""
        # Docker notes the time of a start only once the program runs.
        for began_at in (self._created_at, self.container.started_at - 1):
            if began_at <= moment <= began_at + START_S and not began_at < self._released_at < moment:
                return True
        return False

    @cached_property
    def _created_at(self) -> float:
        inspected = self.host.engine.api.inspect_container(self.container.id)
        return datetime.fromisoformat(inspected["Created"]).timestamp()

    @cached_property
    def _released_at(self) -> float:
        """When the last release has ended, by the host's clock."""
        with self.host.engine.mounted(self.host.image, ROOT) as window:
            return self.host.changed_at(window, f"{project_folder(self._project)}/{HISTORY}") or 0.0

    def _status(self, path: str) -> FileStatus | None:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0 or not self._calls_left:
            raise TimeoutError
        self._calls_left -= 1
        return read_status(self.host.engine, self.container.id, path, left_s)
