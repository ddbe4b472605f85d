"""Feeds `crashes` with Docker's descriptions of the containers that have started or ended since the last pass."""

from __future__ import annotations

import contextlib
import time
from http import HTTPStatus
from typing import TYPE_CHECKING

from rosterd_node.registrar.crashes import STEADY_S, CrashRecord, crash_problem, read_inspection, watched_among
from rosterd_node.registrar.docker_reader import StatusError
from rosterd_node.registrar.labels import labels_of

if TYPE_CHECKING:
    from collections.abc import Collection

    from rosterd_node.hosts.listing import Problem
    from rosterd_node.registrar.containers import Container
    from rosterd_node.registrar.docker_reader import DockerReader
    from rosterd_node.registrar.engine import Engine


class CrashWatch:
    def __init__(self, api: DockerReader, engine: Engine) -> None:
        self._api = api
        self._engine = engine
        self._records: dict[str, CrashRecord] = {}
        self._inspected_in: dict[str, object] = {}
        """The state and the last exit of each container when it was last inspected."""

    def recall_exits(self) -> None:
        """Learn the exit codes from before this registrar's start, so that a worker's planned ends are no crashes."""
        now = time.time()
        with contextlib.suppress(OSError):  # without them, each of Docker's restarts counts
            for event in self._api.past_events({"event": ["die"]}, since=now - STEADY_S, until=now):
                self._engine.note_exit(event)

    def problems(self, containers: Collection[Container]) -> list[Problem]:
        """Return a warning for each container that keeps crashing. Raises OSError if the engine does not respond."""
        watched = watched_among(containers)
        now = time.time()
        for removed in self._records.keys() - {container.id for container in watched}:
            del self._records[removed]
            self._inspected_in.pop(removed, None)
        problems = []
        for container in watched:
            self._records.setdefault(container.id, CrashRecord())
            self._inspect_if_changed(container, now)
            if (record := self._records[container.id]).is_crashing(now):
                problems.append(crash_problem(container, record))
        return problems

    def _inspect_if_changed(self, container: Container, now: float) -> None:
        last_exit = self._engine.exits.get(container.id)
        condition = container.state, last_exit
        if self._inspected_in.get(container.id) == condition:
            return
        try:
            described = self._api.inspect_container(container.id)
        except StatusError as error:
            if error.status_code != HTTPStatus.NOT_FOUND:
                raise
            return
        seen = read_inspection(described, last_exit.code if last_exit else None)
        self._records[container.id] = self._records[container.id].after(
            seen, now, is_site=bool(labels_of(container)), was_stopped=container.id in self._engine.stopped
        )
        self._inspected_in[container.id] = seen.status, last_exit
