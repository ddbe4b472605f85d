"""The desired state at the end of a release: its own containers if it has passed, and otherwise the earlier ones. Pure.

It follows from the history and the ledger, and not from the operations that were applied. So a later command that
recovers the release has the same desired state.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.project.units import proxies_of, sites_of
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.state.ledger import Attempt, Replica


class Version(Enum):
    """Which containers of a service are the right ones."""

    NEW = auto()
    """Those of the release."""
    OLD = auto()
    """All others."""
    ANY = auto()
    """The release does not touch the service."""
    NONE = auto()
    """The release drops the service."""


@dataclass(frozen=True, slots=True)
class DesiredService:
    """One service at the end of the release `number`. `replicas` is the least number of containers, by host."""

    name: str
    kind: Kind
    number: int
    version: Version
    replicas: Mapping[str, int]
    before: Sequence[Replica] = ()
    """The containers that ran when the release began."""
    is_exclusive: bool = True
    """Two versions must not run side by side."""
    is_given_up: bool = False
    """The release has passed without it."""
    is_routed_data: bool = False
    """It is data, and yet the balancers have to serve it."""
    excludes: Sequence[str] = ()
    """Its predecessors or successors on the same data. Their obsolete containers have to go before it starts."""
    displaced_by: str = ""
    """The data service that has started in its place, in a release that has failed. It then stays stopped."""

    def accepts(self, release: int | None) -> bool:
        """Return whether the containers of a release are the right ones. None stands for plain Compose."""
        match self.version:
            case Version.NEW:
                return release == self.number
            case Version.OLD:
                return release != self.number
            case _:
                return self.version is Version.ANY

    def retires(self, replica: Replica) -> bool:
        """Return whether a container that is out of reach is obsolete. New data is never taken back."""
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
        was_idle_before = not self.before
        is_meant_to_last = container.restart_policy.get("Name") in ("always", "unless-stopped")
        is_untouched_job = self.version is Version.ANY and not is_meant_to_last
        return was_idle_before or is_untouched_job

    def startable_on(self, host: HostState) -> list[Container]:
        """Return the stopped containers to start. One that was stopped before the release may be of any age."""
        ids = {replica.id for replica in self.before}
        spares = []
        for container in self.matching_on(host):
            ran_before = container.short_id in ids
            is_of_right_release = container.release is not None and container.release == self.origin
            if (ran_before or is_of_right_release) and not container.is_running:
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
    desired_services = [_desired_service(service, release, attempt, hosts) for service in services.values()]
    desired_services = _with_whole_units(project, desired_services)
    # A service that was given up may still need those that the release drops.
    is_whole = has_passed and not any(desired.is_given_up for desired in desired_services)
    if is_whole:
        desired_services = [desired for desired in desired_services if desired.name not in release.removed]
        for name in release.removed:
            desired_services.append(_dropped(name, release))
    desired_services = _with_successions(desired_services, release, attempt, hosts)
    return sorted(desired_services, key=lambda desired: _start_order(project, desired))


def _dropped(name: str, release: Release) -> DesiredService:
    return DesiredService(name, Kind.WORKER, release.number, Version.NONE, replicas={})


def _with_successions(
    services: Sequence[DesiredService], release: Release, attempt: Attempt, hosts: Sequence[HostState]
) -> list[DesiredService]:
    """Return the services so that none which the release has stopped early runs beside its successor."""
    by_name = {desired.name: desired for desired in services}
    for name, successors in attempt.successors.items():
        staying = [successor for successor in successors if _stays(by_name[successor], hosts)]
        if staying and release.outcome is Outcome.FINISHING:
            by_name[name] = _dropped(name, release)
        elif staying and name in by_name:
            by_name[name] = replace(by_name[name], replicas={}, displaced_by=staying[0])
        elif name in by_name:
            by_name[name] = replace(by_name[name], excludes=successors)
        for successor in staying:
            by_name[successor] = replace(by_name[successor], excludes=(*by_name[successor].excludes, name))
    return list(by_name.values())


def _stays(successor: DesiredService, hosts: Sequence[HostState]) -> bool:
    """Return whether a new service is to run. Data may have started in the container of an earlier release."""
    return successor.version is Version.NEW or (successor.kind is Kind.DATA and _runs(successor, hosts))


def _with_whole_units(project: Project, services: Sequence[DesiredService]) -> list[DesiredService]:
    """Return the services with each app given up whose sites are all given up."""
    given_up = {desired.name for desired in services if desired.is_given_up}
    whole = []
    for desired in services:
        sites = sites_of(project, project.services[desired.name])
        has_lost_its_sites = bool(sites) and given_up.issuperset(sites)
        if desired.version is Version.NEW and has_lost_its_sites:
            whole.append(replace(desired, version=Version.OLD, replicas=_by_host(desired.before), is_given_up=True))
        else:
            whole.append(desired)
    return whole


def _start_order(project: Project, desired: DesiredService) -> tuple[bool, int]:
    """Return a key that sorts by kind, with upstreams early: a proxy may refuse to start before its upstream."""
    service = project.services.get(desired.name)
    is_upstream = service is not None and bool(proxies_of(project, service))
    is_needed_by_others = desired.kind in (Kind.DATA, Kind.MIGRATION) or is_upstream
    return not is_needed_by_others, list(Kind).index(desired.kind)


def _desired_service(
    service: Service, release: Release, attempt: Attempt, hosts: Sequence[HostState]
) -> DesiredService:
    """Return which version of one service should run at the end of a release, and how many containers."""
    name = service.name
    before = [replica for replica in attempt.before if replica.service == name]
    is_migration = service.kind is Kind.MIGRATION
    untouched = DesiredService(
        name=name,
        kind=service.kind,
        number=release.number,
        version=Version.ANY,
        replicas={} if is_migration else _by_host(before),
        before=before,
        is_exclusive=service.kind is not Kind.SITE or bool(service.stop_first_reason),
        is_routed_data=_is_routed_data(service),
    )
    if name not in release.hosts:
        return untouched

    runs_once = is_migration or name in release.completed
    planned = {} if runs_once else attempt.replicas.get(name, {})
    old = replace(untouched, version=Version.OLD)
    new = replace(untouched, version=Version.NEW, replicas=planned)
    has_passed = release.outcome is Outcome.FINISHING

    if service.kind in (Kind.DATA, Kind.MIGRATION):
        if _has_started(name, release, hosts):  # once it has run on the data, there is no way back
            return new
        return replace(old, replicas=planned) if has_passed else old
    if not has_passed:
        return old

    was_left_out = name not in release.replaced
    if was_left_out or _has_switched_back(old, new, attempt, hosts):
        return replace(old, is_given_up=True)
    return new


def _has_switched_back(old: DesiredService, new: DesiredService, attempt: Attempt, hosts: Sequence[HostState]) -> bool:
    """Return whether a balancer has taken a site back after its release had passed, so that only the old version runs.

    The hosts look the same before a roll-forward, which is to start the new version again after an undo.
    A warden may have done the same to a worker. That counts if it has stored files, since their copy is stale now.
    """
    is_roll_forward = bool(attempt.failures)
    runs_only_old = _runs(old, hosts) and not _runs(new, hosts)
    can_stay_old = old.kind is Kind.SITE or old.name in attempt.late_copies
    return can_stay_old and runs_only_old and not is_roll_forward


def _is_routed_data(service: Service) -> bool:
    return service.kind is Kind.DATA and has_route(service.labels)


def _by_host(replicas: Sequence[Replica]) -> Mapping[str, int]:
    return Counter(replica.host for replica in replicas)


def _has_started(service: str, release: Release, hosts: Sequence[HostState]) -> bool:
    started: list[Container] = []
    for host in hosts:
        started += host.of(service)
    return any(container.release == release.number for container in started)


def _runs(desired: DesiredService, hosts: Sequence[HostState]) -> bool:
    return any(desired.running_on(host) for host in hosts)


def unchanged_state(project: Project, hosts: Sequence[HostState]) -> list[DesiredService]:
    """Return the desired state in which all goes on running as it does. It verifies a project between releases."""
    services = []
    for name, service in project.services.items():
        replicas = {host.name: len(host.running(name)) for host in hosts if host.running(name)}
        desired = DesiredService(name, service.kind, number=0, version=Version.ANY, replicas=replicas)
        services.append(replace(desired, is_routed_data=_is_routed_data(service)))
    return services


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
        if earlier is None or name not in history.services or name in earlier.completed:
            continue
        emptied_hosts = [host for host in earlier.hosts[name] if (host, name) not in present]
        before += [Replica("", host, name, earlier.number) for host in emptied_hosts]
    replicas = {name: dict.fromkeys(names, 1) for name, names in release.hosts.items()}
    return Attempt(release.number, tuple(before), replicas)
