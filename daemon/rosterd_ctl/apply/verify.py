"""Compares a goal with what the engines run and the balancers serve. Every outcome comes from here. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.apply.desired import DesiredService
from rosterd_ctl.hints import Hint, docker_on, rosterctl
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
    command: Hint
    is_starting: bool = False
    """The service may only need more time."""
    is_only_unhealthy: bool = False
    """It runs, and may just have a HEALTHCHECK that cannot pass."""

    def __str__(self) -> str:
        return f"{self.service} {self.text}: run {self.command}"


@dataclass(frozen=True, slots=True)
class Observation:
    hosts: Sequence[HostState]
    serving: Serving

    def faults(self, goal: Sequence[DesiredService]) -> list[Fault]:
        """Return the first fault of each service that has any."""
        found = (next(self._faults_of(desired), None) for desired in goal if desired.kind is not Kind.MIGRATION)
        return [fault for fault in found if fault]

    def leftovers(self, desired: DesiredService) -> Iterator[tuple[HostState, Container]]:
        """Yield the containers of the losing version that can go now."""
        for host in self.hosts:
            for container in desired.obsolete_on(host):
                if not container.is_running or not self._is_needed(desired, container):
                    yield host, container

    def _is_needed(self, desired: DesiredService, loser: Container) -> bool:
        if desired.kind is Kind.MIGRATION:  # it is never stopped half way
            return True
        if desired.kind is not Kind.SITE or not desired.replicas:  # nothing is to take its requests over
            return False
        if self.serving.silent:  # that HAProxy goes on as it was last told
            return True
        server = self.serving.server(loser.id)
        return server is not None and not server.served_by <= self._served_by(desired)

    def _faults_of(self, desired: DesiredService) -> Iterator[Fault]:
        yield from self._absences(desired)
        running = [(host, container) for host in self.hosts for container in desired.running_on(host)]
        for host, container in running:
            yield from _crashes(container, host)
        if running and desired.kind is Kind.SITE:
            yield from self._unserved(desired)
        for host in self.hosts:
            for container in (container for container in desired.obsolete_on(host) if container.is_running):
                yield Fault(desired.name, f"still runs {container.origin} on {host.name}", rosterctl("deploy"))
        if desired.kind is not Kind.SITE:
            for host, container in running:
                if container.health == "starting" or host.now < container.started_at + STEADY_S:
                    text = f"is still starting on {host.name}"
                    yield Fault(desired.name, text, rosterctl("logs", desired.name), is_starting=True)

    def _absences(self, desired: DesiredService) -> Iterator[Fault]:
        name = desired.name
        if desired.replicas and not any(host.name in desired.replicas for host in self.hosts):
            yield Fault(name, f"is on {min(desired.replicas)}, which does not respond", rosterctl("deploy"))
        for host in filter(desired.missing_count, self.hosts):
            if any(container.status == "exited" for container in desired.matching_on(host)):
                yield Fault(name, f"has ended on {host.name}", rosterctl("logs", name))
            else:
                yield Fault(name, f"is not running on {host.name}", rosterctl("deploy"))

    def _unserved(self, site: DesiredService) -> Iterator[Fault]:
        servers = self._servers(site)
        lacking = self.serving.balancers - self._served_by(site)
        if self._served_by(site):
            lacking -= {balancer for server in servers for balancer in server.ignored_by}
        if not self.serving.balancers:
            yield Fault(site.name, "may be down, since no balancer responds", rosterctl("status"), is_starting=True)
        elif lacking and not any(server.is_closed for server in servers):
            cause = next((server.problem for server in servers if server.problem), "it has not joined the cluster")
            text = f"is not served by {', '.join(sorted(lacking))} ({cause})"
            yield Fault(site.name, text, rosterctl("logs", site.name), is_starting=True)

    def _servers(self, site: DesiredService) -> list[Server]:
        servers = (self.serving.server(container.id) for host in self.hosts for container in site.running_on(host))
        return [server for server in servers if server]

    def _served_by(self, site: DesiredService) -> set[str]:
        return {balancer for server in self._servers(site) for balancer in server.served_by}


def _crashes(container: Container, host: HostState) -> Iterator[Fault]:
    name, logs = container.service, rosterctl("logs", container.service)
    has_just_restarted = container.restarts > 0 and host.now < container.started_at + STEADY_S
    if container.status == "restarting" or has_just_restarted:
        yield Fault(name, f"keeps crashing on {host.name}", logs)
    elif container.status == "paused":
        yield Fault(name, f"is paused on {host.name}", docker_on(host.url, "unpause", container.name))
    elif container.health == "unhealthy":
        yield Fault(name, f"fails its HEALTHCHECK on {host.name}", logs, is_only_unhealthy=True)
