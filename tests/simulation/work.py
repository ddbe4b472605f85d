"""Limits for the work of the balancers: few commands and log lines after an incident, and none in quiet times."""

import logging
from collections.abc import Iterator, Mapping, MutableMapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn

import structlog

from rosterd.weights.panic_mode import TRIED_EVERY
from tests.simulation.laws import LawBroken
from tests.simulation.world import World, by_server

MAX_CHANGES_OF_A_SERVER = 24
"""The maximum number of commands for one server after an incident.

An addition needs six. If HAProxy skips its first check, a probe takes four more.
"""

MAX_LINES_OF_A_SERVER = 6
"""The maximum number of log lines about one server or its member after an incident."""

MAX_OTHER_LINES = 12
"""The maximum number of a balancer's other log lines after an incident: about its agent, HAProxy and the daemon."""

MAX_CHANGES_A_SECOND = 1.0
"""The additional commands a second in panic mode, in which single checks are tried."""

CHANGES_OF_A_STANDBY = 2
"""In a trial of the last active server's check, each server on standby gets a weight, and loses it afterwards."""

HOUR_S = 3600.0


@dataclass
class Work:
    """The commands and log lines of the balancers since the last check."""

    lines: list[str] = field(default_factory=list)
    changes: dict[str, int] = field(default_factory=dict)
    servers: set[str] = field(default_factory=set)
    """The servers that members have ever asked for."""

    def take(self, world: World) -> tuple[Mapping[str, int], Sequence[str]]:
        """Return the number of commands that each balancer has sent since the last call, and the logged events."""
        before, self.changes = self.changes, {each.name: each.haproxy.changes for each in world.balancers}
        lines, self.lines[:] = [*self.lines], []
        return {name: number - before.get(name, 0) for name, number in self.changes.items()}, lines

    def check(self, world: World, seconds: float) -> None:
        """Check the work after an incident, in this time."""
        changes, lines = self.take(world)
        self.servers.update(by_server(world.cluster.nodes))
        servers = 1 + len(self.servers)
        for balancer in world.balancers:
            is_panic = any(service.panic_ratio for service in balancer.loop.settings.services)
            allowed = servers * MAX_CHANGES_OF_A_SERVER + is_panic * seconds * MAX_CHANGES_A_SECOND
            for each in balancer.loop.parts.weighting.weights.values():
                if each.panic_mode.is_on:
                    trials = seconds / (TRIED_EVERY * each.panic_mode.checks.tried_for_s)
                    standby = sum(map(each.is_on_standby, each.backend.by_name))
                    allowed += trials * standby * CHANGES_OF_A_STANDBY
            if changes[balancer.name] > allowed:
                raise LawBroken(f"{balancer.name}: {changes[balancer.name]} commands in {seconds:g} s")
        if len(lines) > len(world.balancers) * (servers * MAX_LINES_OF_A_SERVER + MAX_OTHER_LINES):
            raise LawBroken(f"{len(lines)} log lines in {seconds:g} s, such as {lines[-10:]}")

    async def check_quiet_hour(self, world: World) -> None:
        """Let an hour pass without incidents, and check that there is no command, no log line and no written file."""
        self.take(world)
        before = [_file_of(balancer.haproxy.config) for balancer in world.balancers]
        await world.pass_time(HOUR_S)
        changes, lines = self.take(world)
        if any(changes.values()) or lines:
            raise LawBroken(f"in a quiet hour: {changes} commands, and the log lines {lines[:10]}")
        if before != [_file_of(balancer.haproxy.config) for balancer in world.balancers]:
            raise LawBroken("in a quiet hour: a file was written")


def _file_of(path: Path) -> tuple[int, int]:
    found = path.stat()
    return found.st_ino, found.st_mtime_ns


@contextmanager
def counted_work() -> Iterator[Work]:
    """Collect log lines from level info on instead of writing them."""
    work, before = Work(), structlog.get_config()

    def note(_logger: object, _level: str, line: MutableMapping[str, Any]) -> NoReturn:
        work.lines.append(line["event"])
        raise structlog.DropEvent

    structlog.configure(processors=[note], wrapper_class=structlog.make_filtering_bound_logger(logging.INFO))
    try:
        yield work
    finally:
        structlog.configure(**before)
