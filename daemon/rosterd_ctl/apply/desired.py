"""Which containers should run at the end of a release: its own if it has passed, and otherwise the earlier ones. Pure.

The goal follows from the history and the ledger, and not from the steps that were taken. So a later run has the same.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.project.units import proxies_of, sites_of
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.state.ledger import Attempt, Replica


class Version(Enum):
    """Which containers of a service are the right ones."""

    NEW = auto()
    OLD = auto()
    ANY = auto()
    NONE = auto()


@dataclass(frozen=True, slots=True)
class DesiredService:
    """One service at the end of the release `number`. `replicas` is the least number of containers, by host."""

    name: str
    kind: Kind
    number: int
    version: Version
    replicas: Mapping[str, int]
    before: Sequence[Replica] = ()
    is_exclusive: bool = True
    """Two versions must not run side by side."""
    is_given_up: bool = False
    """The release has passed without it."""

    def accepts(self, release: int | None) -> bool:
        match self.version:
            case Version.NEW:
                return release == self.number
            case Version.OLD:
                return release != self.number
            case _:
                return self.version is Version.ANY

    def retires(self, replica: Replica) -> bool:
        """Return whether a container that is out of reach has lost. New data is never taken back."""
        if self.kind in (Kind.DATA, Kind.MIGRATION) and self.version is Version.OLD:
            return False
        return not self.accepts(replica.release)

    def matching_on(self, host: HostState) -> list[Container]:
        return [container for container in host.all_of(self.name) if self.accepts(container.release)]

    def obsolete_on(self, host: HostState) -> list[Container]:
        return [container for container in host.all_of(self.name) if not self.accepts(container.release)]

    def running_on(self, host: HostState) -> list[Container]:
        return [container for container in self.matching_on(host) if container.is_running]

    def missing_count(self, host: HostState) -> int:
        count = sum(container.is_running or self._is_done(container) for container in self.matching_on(host))
        return max(0, self.replicas.get(host.name, 0) - count)

    def _is_done(self, container: Container) -> bool:
        """Return whether it is a job that has ended by itself. Starting it would do its work twice."""
        if self.kind is Kind.SITE or not container.has_completed:
            return False
        is_lasting = container.restart_policy.get("Name") in ("always", "unless-stopped")
        return not self.before or (self.version is Version.ANY and not is_lasting)

    def startable_on(self, host: HostState) -> list[Container]:
        """Return the stopped containers to start. One that was stopped before the release may be of any age."""
        ids = {replica.id for replica in self.before}
        spares = []
        for container in self.matching_on(host):
            is_known = container.short_id in ids or (container.release and container.release == self.origin)
            if is_known and not container.is_running:
                spares.append(container)
        return spares[: self.missing_count(host)]

    @property
    def origin(self) -> int | None:
        """The release that has created the right containers; None for plain Compose."""
        if self.version is Version.NEW:
            return self.number
        return min((replica.release for replica in self.before if replica.release), default=None)


def desired_state(history: History, attempt: Attempt, hosts: Sequence[HostState]) -> list[DesiredService]:
    """Return each service of the unfinished release or of the one before, in the order in which they start."""
    release = history.releases[-1]
    has_passed = release.outcome is Outcome.FINISHING
    services = {**history.services, **release.services}
    project = Project("", services)
    goal = _with_whole_units(
        project, [_desired_service(service, release, attempt, hosts) for service in services.values()]
    )
    # A service that was given up may still need those that the release drops.
    if has_passed and not any(desired.is_given_up for desired in goal):
        goal = [desired for desired in goal if desired.name not in release.removed]
        goal += (DesiredService(name, Kind.WORKER, release.number, Version.NONE, {}) for name in release.removed)
    return sorted(goal, key=lambda desired: _turn_of(project, desired))


def _with_whole_units(project: Project, goal: Sequence[DesiredService]) -> list[DesiredService]:
    """An app is given up together with its sites."""
    given_up = {desired.name for desired in goal if desired.is_given_up}
    whole = []
    for desired in goal:
        sites = sites_of(project, project.services[desired.name])
        if desired.version is Version.NEW and sites and given_up.issuperset(sites):
            as_before = Counter(replica.host for replica in desired.before)
            whole.append(replace(desired, version=Version.OLD, replicas=as_before, is_given_up=True))
        else:
            whole.append(desired)
    return whole


def _turn_of(project: Project, desired: DesiredService) -> tuple[bool, int]:
    """A proxy may refuse to start before its upstream."""
    service = project.services.get(desired.name)
    is_needed = desired.kind in (Kind.DATA, Kind.MIGRATION) or (service and proxies_of(project, service))
    return not is_needed, list(Kind).index(desired.kind)


def _desired_service(
    service: Service, release: Release, attempt: Attempt, hosts: Sequence[HostState]
) -> DesiredService:
    name = service.name
    before = [replica for replica in attempt.before if replica.service == name]
    is_exclusive = service.kind is not Kind.SITE or bool(service.stop_first_reason)
    as_before = Counter(replica.host for replica in before)
    planned = attempt.replicas.get(name, {})
    if service.kind is Kind.MIGRATION:
        as_before.clear()
    if service.kind is Kind.MIGRATION or name in release.completed:
        planned = {}
    untouched = DesiredService(name, service.kind, release.number, Version.ANY, as_before, before, is_exclusive)
    old = replace(untouched, version=Version.OLD)
    new = replace(untouched, version=Version.NEW, replicas=planned)
    has_passed = release.outcome is Outcome.FINISHING
    if name not in release.hosts:
        return untouched
    if service.kind in (Kind.DATA, Kind.MIGRATION):  # once it has run on the data, there is no way back
        if any(container.release == release.number for host in hosts for container in host.of(name)):
            return new
        return replace(old, replicas=planned) if has_passed else old
    if not has_passed:
        return old
    has_switched_back = service.kind is Kind.SITE and _runs(old, hosts) and not _runs(new, hosts)
    if has_switched_back or name not in release.replaced:
        return replace(old, is_given_up=True)
    return new


def _runs(desired: DesiredService, hosts: Sequence[HostState]) -> bool:
    return any(map(desired.running_on, hosts))


def unchanged_state(project: Project, hosts: Sequence[HostState]) -> list[DesiredService]:
    """Return the goal of changing nothing, by which a project is judged between releases."""
    goal = []
    for name, service in project.services.items():
        replicas = {host.name: len(host.running(name)) for host in hosts if host.running(name)}
        goal.append(DesiredService(name, service.kind, 0, Version.ANY, replicas))
    return goal


def running_replicas(hosts: Sequence[HostState]) -> Iterator[Replica]:
    for host in hosts:
        yield from (Replica.of(host.name, container) for container in host.containers if container.is_running)


def assumed_attempt(history: History, hosts: Sequence[HostState]) -> Attempt:
    """Return the best guess for an unfinished release that the ledger does not know."""
    release = history.releases[-1]
    before = [replica for replica in running_replicas(hosts) if replica.release != release.number]
    present = {(replica.host, replica.service) for replica in before}
    for name in release.replaced:
        earlier = history.last_start_of(name)
        if earlier and name in history.services and name not in earlier.completed:
            emptied = (host for host in earlier.hosts[name] if (host, name) not in present)
            before += (Replica("", host, name, earlier.number) for host in emptied)
    replicas = {name: dict.fromkeys(names, 1) for name, names in release.hosts.items()}
    return Attempt(release.number, tuple(before), replicas)
