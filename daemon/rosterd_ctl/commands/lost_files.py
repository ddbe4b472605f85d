"""Warns of the files that an app has stored in its container, and that end with it."""

from __future__ import annotations

import posixpath
import time
from collections.abc import Iterator
from datetime import datetime
from functools import cached_property
from typing import Final

from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning import stored_files
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.container_files import FileStatus, read_changes, read_status
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT, Container, project_folder
from rosterd_node.lock.protocol import HISTORY

LIMIT_S: Final = 2.0
"""For all containers together."""
START_S: Final = 60.0
"""The longest that a container counts as starting. What it writes meanwhile, its successor will write again."""
_SHOWN_FOLDERS: Final = 5


def replaced_containers(session: Session, plan: Plan) -> Iterator[tuple[Host, Container]]:
    """Yield the containers that get a successor, except those of migrations and jobs."""
    for service in plan.created:
        if service.kind is not Kind.MIGRATION and not session.seen.history.is_job(service.name):
            for state in session.seen.states:
                yield from ((session.host_named(state.name), container) for container in state.present(service.name))


def lost_file_warnings(session: Session, plan: Plan) -> list[str]:
    """Return a warning for each service whose containers have stored files, as far as they are found in time."""
    deadline = time.monotonic() + LIMIT_S
    searches = [_Search(session.project, *replaced, deadline) for replaced in replaced_containers(session, plan)]
    in_parallel(_Search.run, searches)
    if unfinished := [search for search in searches if not search.is_finished and not search.folders]:
        names = ", ".join(dict.fromkeys(search.container.service for search in unfinished))
        diff = docker_on(unfinished[0].host.url, "diff", unfinished[0].container.name)
        print_message(f"note: {names}: not checked for files outside the volumes within {LIMIT_S:g} s: see {diff}")
    folders: dict[str, set[str]] = {}
    for search in searches:
        folders.setdefault(search.container.service, set()).update(search.folders)
    return [_describe(service, sorted(found)) for service, found in folders.items() if found]


def _describe(service: str, folders: list[str]) -> str:
    listed = ", ".join(folders[:_SHOWN_FOLDERS])
    if len(folders) > _SHOWN_FOLDERS:
        listed += f" and {len(folders) - _SHOWN_FOLDERS} more"
    return (
        f"{service}: the files that it has stored in {listed} are in no volume, and are deleted with the old "
        "container. To keep such files, mount a named volume there. If they are temporary, mount a tmpfs"
    )


class _Search:
    """Finds the folders in which one container has stored files since its start."""

    def __init__(self, project: str, host: Host, container: Container, deadline: float) -> None:
        self._project, self._deadline = project, deadline
        self.host, self.container = host, container
        self.folders: list[str] = []
        self.is_finished = False

    def run(self) -> None:
        with ignore_failure("a release does not depend on this warning"):
            changes = read_changes(self.host.engine, self.container.id, self._time_left_s())
            paths = stored_files.possible_data(changes.leaves, self.container)
            groups = stored_files.by_folder(paths, changes.added)
            # A `chown -R` at the start changes thousands of the image's files, so the folders with new ones come first.
            for folder in sorted(groups, key=lambda folder: changes.added.isdisjoint(groups[folder])):
                samples = stored_files.samples(groups[folder])
                if any(self._is_stored(path, is_added=path in changes.added) for path in samples):
                    self.folders.append(folder)
            self.is_finished = True

    def _is_stored(self, path: str, *, is_added: bool) -> bool:
        """Return whether a path is a file that was written while the container was in service."""
        status = self._status(path)
        if status is None or not status.is_regular:
            return False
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
        return read_status(self.host.engine, self.container.id, path, self._time_left_s())

    def _time_left_s(self) -> float:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        return left_s
