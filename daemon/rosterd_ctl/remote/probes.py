"""Runs the HEALTHCHECK of containers that are starting, since Docker's first probe may come a whole interval later.

A HEALTHCHECK may count on that interval: one that ends in `|| kill 1` ends a container that is probed too early. So a
probe needs a sign that the container is up.
"""

import time
from dataclasses import dataclass, replace
from typing import Final

from docker.errors import APIError

from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.sockets import listens
from rosterd_node.registrar.containers import HEALTHY, LIST_NOW, STARTING

INTERVAL_S: Final = 0.5


@dataclass(slots=True)
class _Probe:
    process: str
    began_at: float
    has_passed: bool = False


class Probes:
    """The balancers learn of a container once it has passed. With `lists_early` they do at once, and must hold it."""

    def __init__(self, *, lists_early: bool = False) -> None:
        self._lists_early = lists_early
        self._latest: dict[tuple[str, float], _Probe] = {}
        self._listed: set[tuple[str, float]] = set()

    def checked(self, engine: Engine, container: Container, *, is_up: bool | None = None) -> Container:
        """Return the container as healthy once a probe has passed. One call starts a probe, and the next reads it.

        `is_up` says whether it may be probed now. Without that, it may once it accepts connections.
        """
        if container.status == "running" and container.health == STARTING and container.healthcheck.command:
            with ignore_failure("Docker reports a container that has ended, or lacks the program", APIError):
                if self._has_passed(engine, container, is_up=is_up):
                    return replace(container, health=HEALTHY)
        return container

    def _has_passed(self, engine: Engine, container: Container, *, is_up: bool | None) -> bool:
        api = engine.api
        run = (container.id, container.started_at)
        if self._lists_early and run not in self._listed:
            api.exec_create(container.id, [LIST_NOW])
            self._listed.add(run)
        if probe := self._latest.get(run):
            if probe.has_passed:
                return True
            exit_code = api.exec_inspect(probe.process)["ExitCode"]
            age_s = time.monotonic() - probe.began_at
            probe.has_passed = exit_code == 0 and age_s <= container.healthcheck.timeout_s
            if probe.has_passed:
                api.exec_create(container.id, [LIST_NOW])
            # An exec cannot be killed, so one that hangs gets no successor.
            if probe.has_passed or exit_code is None or age_s < INTERVAL_S:
                return probe.has_passed
        if is_up is None:
            is_up = _seems_up(engine, container)
        if not is_up:
            return False
        process = api.exec_create(container.id, list(container.healthcheck.command), stdout=False, stderr=False)["Id"]
        self._latest[run] = _Probe(process, time.monotonic())
        api.exec_start(process, detach=True)
        return False


def _seems_up(engine: Engine, container: Container) -> bool:
    """Return whether a container accepts connections, or cannot tell. One that has crashed may have died of a probe."""
    return not container.restarts and listens(engine, container.id) is not False
