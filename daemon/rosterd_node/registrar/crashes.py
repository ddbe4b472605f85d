"""Finds the containers that keep crashing. Docker restarts each so fast that a poll of its health may never see it.

A crash is an end of a container that nobody has asked for. Docker counts its own restarts, and sets that count back at
a start by hand and at a reboot. A worker that exits with 0 has not crashed, since many end after some jobs by design.
No I/O.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime
from typing import TYPE_CHECKING, Any

from rosterd_node.hosts.listing import Problem
from rosterd_node.registrar.admission import RELEASE_LABEL
from rosterd_node.registrar.labels import labels_of
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rosterd_node.registrar.containers import Container

MIN_CRASHES = 3
STEADY_S = 600.0
"""A container that has run for so long since its last crash has recovered."""


@dataclass(frozen=True, slots=True)
class Inspection:
    """What Docker says of a container's last run. Times are Unix times; `exit_code` is None if it is not known."""

    status: str
    restarts: int
    started_at: float
    finished_at: float = 0.0
    exit_code: int | None = None
    max_restarts: int = 0
    """The limit of the policy `on-failure`; 0 without one."""

    @property
    def is_running(self) -> bool:
        return self.status in ("running", "paused")

    @property
    def is_given_up(self) -> bool:
        """Whether it has failed once more after the last restart that its policy allows."""
        return self.status == "exited" and self.exit_code != 0 and 0 < self.max_restarts <= self.restarts


def read_inspection(described: Mapping[str, Any], last_exit_code: int | None) -> Inspection:
    """Read the engine's description. It has no exit code while the container runs, so that of an event stands in."""
    state = described["State"]
    has_ended = state["Status"] in ("exited", "restarting")
    return Inspection(
        status=state["Status"],
        restarts=described["RestartCount"],
        started_at=datetime.fromisoformat(state["StartedAt"]).timestamp(),
        finished_at=datetime.fromisoformat(state["FinishedAt"]).timestamp(),
        exit_code=state["ExitCode"] if has_ended else last_exit_code,
        max_restarts=described["HostConfig"]["RestartPolicy"].get("MaximumRetryCount") or 0,
    )


@dataclass(frozen=True, slots=True)
class CrashRecord:
    """The crashes of one container since it last ran steadily. The default is the record of a container not seen yet.

    A registrar that has just started takes all of Docker's restarts for recent crashes, unless the last run is steady.
    """

    crashes: int = 0
    running_since: float | None = None
    """The first start after the last crash; None until then."""
    last: Inspection = Inspection("created", 0, 0.0)

    def after(self, seen: Inspection, now: float, *, is_site: bool, was_stopped: bool) -> CrashRecord:
        """Return the record with a new inspection. `was_stopped` is true if the container has got its stop signal."""
        if was_stopped:
            seen = replace(seen, max_restarts=0)
        was_counted_anew = seen.restarts < self.last.restarts
        new = seen.restarts if was_counted_anew else seen.restarts - self.last.restarts
        if seen.is_given_up and not self.last.is_given_up:
            new += 1
        if seen.exit_code == 0 and not is_site:
            new = 0

        crashes = self.crashes
        running_since = self.running_since
        if self._has_recovered(now):
            crashes = 0
        if new:
            was_steady = not seen.is_running and seen.finished_at >= seen.started_at + STEADY_S
            crashes = 1 if was_steady else crashes + new
            running_since = None
        if running_since is None and seen.is_running:
            running_since = seen.started_at
        return CrashRecord(crashes, running_since, seen)

    def is_crashing(self, now: float) -> bool:
        """Return whether to warn. A container that somebody has stopped needs no warning."""
        is_meant_to_run = self.last.is_running or self.last.status == "restarting" or self.last.is_given_up
        return self.crashes >= MIN_CRASHES and is_meant_to_run and not self._has_recovered(now)

    def _has_recovered(self, now: float) -> bool:
        return self.running_since is not None and now >= self.running_since + STEADY_S


def watched_among(containers: Collection[Container]) -> list[Container]:
    """Return the sites, the other containers of their Compose projects, and all that rosterctl has deployed."""
    projects = {container.project for container in containers if labels_of(container)} - {""}
    watched = []
    for container in containers:
        is_ours = bool(labels_of(container)) or container.project in projects or RELEASE_LABEL in container.labels
        if is_ours and not container.is_one_off:
            watched.append(container)
    return watched


def crash_problem(container: Container, record: CrashRecord) -> Problem:
    """Return the warning. Its text names the container, since the status shows that text alone."""
    text = f"{container.name} has crashed {record.crashes} times"
    if record.last.is_given_up:
        text += ", and Docker no longer restarts it"
    else:
        text += f", and has not run steadily for {STEADY_S / 60:g} minutes since"
    service = container.service if RELEASE_LABEL in container.labels else ""
    command = advice.application_log(container.name, service)
    where = f" in the project {container.project}" if service else ""
    return Problem(f"{text}: see `{command}`{where}", container.name, record.crashes)
