"""Compares a goal with what the engines run and the balancers serve. Every outcome comes from here. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.apply.desired import Wanted
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.remote.serving import Server, Serving

STEADY_S: Final = 10.0
"""A container that has run for so long has not died at its start."""


@dataclass(frozen=True, slots=True)
class Fault:
    """`text` follows the name of the service. `command` helps, or shows the cause."""

    service: str
    text: str
    command: str
    is_starting: bool = False
    """The service may only need more time."""
    is_only_unhealthy: bool = False
    """It runs, and may just have a HEALTHCHECK that cannot pass."""

    def __str__(self) -> str:
        return f"{self.service} {self.text}: run `{self.command}`"


@dataclass(frozen=True, slots=True)
class Look:
    hosts: Sequence[HostState]
    serving: Serving

    def faults(self, goal: Sequence[Wanted]) -> list[Fault]:
        """Return the first fault of each service that has any."""
        found = (next(self._faults_of(wanted), None) for wanted in goal if wanted.kind is not Kind.MIGRATION)
        return [fault for fault in found if fault]

    def leftovers(self, wanted: Wanted) -> Iterator[tuple[HostState, Container]]:
        """Yield the containers of the losing version that can go now."""
        for host in self.hosts:
            for container in wanted.wrong_on(host):
                if not container.is_running or not self._is_needed(wanted, container):
                    yield host, container

    def _is_needed(self, wanted: Wanted, loser: Container) -> bool:
        if wanted.kind is Kind.MIGRATION:  # it is never stopped half way
            return True
        if wanted.kind is not Kind.SITE or not wanted.replicas:  # nothing is to take its requests over
            return False
        if self.serving.silent:  # that HAProxy goes on as it was last told
            return True
        server = self.serving.server(loser.id)
        return server is not None and not server.served_by <= self._served_by(wanted)

    def _faults_of(self, wanted: Wanted) -> Iterator[Fault]:
        yield from self._absences(wanted)
        running = [(host, container) for host in self.hosts for container in wanted.running_on(host)]
        for host, container in running:
            yield from _crashes(container, host)
        if running and wanted.kind is Kind.SITE:
            yield from self._unserved(wanted)
        for host in self.hosts:
            for container in (container for container in wanted.wrong_on(host) if container.is_running):
                yield Fault(wanted.name, f"still runs {container.origin} on {host.name}", "rosterctl deploy")
        if wanted.kind is not Kind.SITE:
            for host, container in running:
                if container.health == "starting" or host.now < container.started_at + STEADY_S:
                    text = f"is still starting on {host.name}"
                    yield Fault(wanted.name, text, f"rosterctl logs {wanted.name}", is_starting=True)

    def _absences(self, wanted: Wanted) -> Iterator[Fault]:
        name = wanted.name
        if wanted.replicas and not any(host.name in wanted.replicas for host in self.hosts):
            yield Fault(name, f"is on {min(wanted.replicas)}, which does not respond", "rosterctl deploy")
        for host in filter(wanted.lacking_on, self.hosts):
            if any(container.status == "exited" for container in wanted.right_on(host)):
                yield Fault(name, f"has ended on {host.name}", f"rosterctl logs {name}")
            else:
                yield Fault(name, f"is not running on {host.name}", "rosterctl deploy")

    def _unserved(self, site: Wanted) -> Iterator[Fault]:
        servers = self._servers(site)
        lacking = self.serving.balancers - self._served_by(site)
        if self._served_by(site):
            lacking -= {balancer for server in servers for balancer in server.ignored_by}
        if not self.serving.balancers:
            yield Fault(site.name, "may be down, since no balancer responds", "rosterctl status", is_starting=True)
        elif lacking and not any(server.is_closed for server in servers):
            cause = next((server.problem for server in servers if server.problem), "it has not joined the cluster")
            text = f"is not served by {', '.join(sorted(lacking))} ({cause})"
            yield Fault(site.name, text, f"rosterctl logs {site.name}", is_starting=True)

    def _servers(self, site: Wanted) -> list[Server]:
        servers = (self.serving.server(container.id) for host in self.hosts for container in site.running_on(host))
        return [server for server in servers if server]

    def _served_by(self, site: Wanted) -> set[str]:
        return {balancer for server in self._servers(site) for balancer in server.served_by}


def _crashes(container: Container, host: HostState) -> Iterator[Fault]:
    name, logs = container.service, f"rosterctl logs {container.service}"
    has_just_restarted = container.restarts > 0 and host.now < container.started_at + STEADY_S
    if container.status == "restarting" or has_just_restarted:
        yield Fault(name, f"keeps crashing on {host.name}", logs)
    elif container.status == "paused":
        yield Fault(name, f"is paused on {host.name}", f"docker unpause {container.name}")
    elif container.health == "unhealthy":
        yield Fault(name, f"fails its HEALTHCHECK on {host.name}", logs, is_only_unhealthy=True)
