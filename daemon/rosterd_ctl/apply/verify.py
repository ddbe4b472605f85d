"""Compares a desired state with what the engines run and the balancers serve. Pure.

Every outcome comes from here. To verify a project without a release, use `desired.unchanged_state`.
"""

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
MAX_QUOTED: Final = 120
"""A fault quotes so many characters of a HEALTHCHECK's output, which may be a whole page."""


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

    @property
    def state(self) -> str:
        return f"{self.service} {self.text}"

    def __str__(self) -> str:
        return f"{self.state}: run {self.command}"


@dataclass(frozen=True, slots=True)
class Observation:
    """What the hosts and the balancers have reported at one moment."""

    hosts: Sequence[HostState]
    serving: Serving

    def faults(self, services: Sequence[DesiredService]) -> list[Fault]:
        """Return the first fault of each service that has any."""
        faults = []
        for desired in services:
            if desired.kind is Kind.MIGRATION:
                continue
            if fault := next(self._service_faults(desired), None):
                faults.append(fault)
        return faults

    def leftovers(self, desired: DesiredService) -> Iterator[tuple[HostState, Container]]:
        """Yield the obsolete containers that can be removed now."""
        for host in self.hosts:
            for container in desired.obsolete_on(host):
                if not container.is_running or not self._is_still_needed(desired, container):
                    yield host, container

    def running(self, desired: DesiredService) -> list[tuple[HostState, Container]]:
        """Return the running containers of the desired version."""
        running = []
        for host in self.hosts:
            running += [(host, container) for container in desired.running_on(host)]
        return running

    def _is_still_needed(self, desired: DesiredService, obsolete: Container) -> bool:
        """Return whether an obsolete container that runs has to stay for now."""
        if desired.kind is Kind.MIGRATION:  # it is never stopped half way
            return True
        if desired.kind is not Kind.SITE or not desired.replicas:  # nothing is to take its requests over
            return False
        if self.serving.silent:  # that HAProxy goes on as it was last told
            return True
        server = self.serving.server(obsolete.id)
        if server is None:
            return False
        balancers_without_successor = server.served_by - self._served_by(desired)
        return bool(balancers_without_successor)

    def _service_faults(self, desired: DesiredService) -> Iterator[Fault]:
        """Yield the faults of a service, the gravest first."""
        yield from self._absences(desired)
        running = self.running(desired)
        for host, container in running:
            yield from _crashes(container, host)
        if running and (desired.kind is Kind.SITE or desired.is_routed_data):
            yield from self._unserved(desired)
        yield from self._wrong_versions(desired)
        if desired.kind is not Kind.SITE:
            yield from self._starting(desired)

    def _absences(self, desired: DesiredService) -> Iterator[Fault]:
        name = desired.name
        is_any_host_reached = any(host.name in desired.replicas for host in self.hosts)
        if desired.replicas and not is_any_host_reached:
            yield Fault(name, f"is on {min(desired.replicas)}, which does not respond", rosterctl("deploy"))
        for host in self.hosts:
            if not desired.missing_count(host):
                continue
            if any(container.status == "exited" for container in desired.matching_on(host)):
                yield Fault(name, f"has ended on {host.name}", rosterctl("logs", name))
            else:
                yield Fault(name, f"is not running on {host.name}", rosterctl("deploy"))

    def _unserved(self, site: DesiredService) -> Iterator[Fault]:
        if not self.serving.balancers:
            yield Fault(site.name, "may be down, since no balancer responds", rosterctl("status"), is_starting=True)
            return
        servers = self._servers(site)
        served_by = self._served_by(site)
        lacking = self.serving.balancers - served_by
        if served_by:  # a balancer whose settings have no service for the site need not serve it too
            for server in servers:
                lacking -= server.ignored_by
        is_closed_on_purpose = any(server.is_closed for server in servers)
        if lacking and not is_closed_on_purpose:
            cause = next((server.problem for server in servers if server.problem), "it has not joined the cluster")
            text = f"is not served by {', '.join(sorted(lacking))} ({cause})"
            yield Fault(site.name, text, rosterctl("logs", site.name), is_starting=True)

    def _wrong_versions(self, desired: DesiredService) -> Iterator[Fault]:
        for host in self.hosts:
            for container in desired.obsolete_on(host):
                if container.is_running:
                    yield Fault(desired.name, f"still runs {container.origin} on {host.name}", rosterctl("deploy"))

    def _starting(self, desired: DesiredService) -> Iterator[Fault]:
        for host, container in self.running(desired):
            if container.health == "starting" or _has_just_started(container, host):
                text = f"is still starting on {host.name}"
                yield Fault(desired.name, text, rosterctl("logs", desired.name), is_starting=True)

    def _servers(self, site: DesiredService) -> list[Server]:
        servers = []
        for _, container in self.running(site):
            if server := self.serving.server(container.id):
                servers.append(server)
        return servers

    def _served_by(self, site: DesiredService) -> set[str]:
        """Return the balancers that serve the desired version of a site."""
        balancers: set[str] = set()
        for server in self._servers(site):
            balancers |= server.served_by
        return balancers


def _has_just_started(container: Container, host: HostState) -> bool:
    return host.now < container.started_at + STEADY_S


def _crashes(container: Container, host: HostState) -> Iterator[Fault]:
    name = container.service
    logs = rosterctl("logs", container.service)
    has_just_restarted = container.restarts > 0 and _has_just_started(container, host)
    if container.status == "restarting" or has_just_restarted:
        yield Fault(name, f"keeps crashing on {host.name}", logs)
    elif container.status == "paused":
        yield Fault(name, f"is paused on {host.name}", docker_on(host.url, "unpause", container.name))
    elif container.health == "unhealthy":
        text = f"fails its HEALTHCHECK on {host.name}"
        if container.health_output:
            text += f" ({container.health_output.splitlines()[-1][:MAX_QUOTED]})"
        yield Fault(name, text, logs, is_only_unhealthy=True)
