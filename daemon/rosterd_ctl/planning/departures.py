"""Which services a release stops or leaves out by itself, since another one writes their data. Pure.

That is only a worker or an auxiliary service. Any other stop is the user's step, which `checks/renames.py` names.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project import guesses, units
from rosterd_ctl.project.auxiliary import is_auxiliary, stands_alone
from rosterd_ctl.project.model import Kind, Mount, Project, Service
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History
from rosterd_ctl.state.rivals import Rivals, written_sources


@dataclass(frozen=True, slots=True)
class Departure:
    """A service that has left the file, and that is stopped just before `successor` starts to write `source`."""

    service: str
    kind: Kind
    successor: str
    source: str
    is_exclusive: bool
    """It must not run again beside its successor. Otherwise an undo brings it back even if the successor stays."""


@dataclass(frozen=True, slots=True)
class Takeover:
    """A data service of a rollback's target, whose data `rival` writes by now."""

    service: str
    rival: str
    source: str


# --- a stop --------------------------------------------------------------------------------------------------------


class Departures:
    """`departing` are the services that have left the file, and `removed` those that the release removes anyway."""

    def __init__(
        self,
        definitions: Definitions,
        hosts: Sequence[HostState],
        history: History,
        departing: Collection[str],
        removed: Collection[str],
    ) -> None:
        self._definitions = definitions
        self._hosts = hosts
        self._history = history
        self._removed = removed
        self._rivals = {host.name: Rivals(host.name, host.containers, history) for host in hosts}
        self._running = {
            host.name: [each for name in sorted(departing) for each in host.running(name)] for host in hosts
        }

    def before(self, service: Service, *, keeps_container: bool) -> tuple[Departure, ...]:
        """Return what is stopped before a service starts. That is nothing if the service runs already."""
        if any(host.running(service.name) for host in self._hosts):
            return ()
        departures: dict[str, Departure] = {}
        for host in self._definitions.placement.hosts[service.name]:
            mounts = self._definitions.started_mounts(service, host, keeps_container=keeps_container)
            for old in self._running[host.name]:
                if departure := self._departure(old, service, mounts, host):
                    departures.setdefault(old.service, departure)
        return tuple(departures.values())

    def _departure(self, old: Container, new: Service, mounts: Sequence[Mount], host: HostState) -> Departure | None:
        at_same_target = [mount.source for mount in mounts if _is_written_by(old, mount)]
        written = set(written_sources(old.mounts.values()))
        shared = [source for source in written_sources(mounts) if source in written]
        project = self._project_of(old, host) if shared or at_same_target else None
        if project is None or self._may_get_requests(old, project):
            return None
        departing = project.services[old.service]
        are_both_data = departing.kind is Kind.DATA and new.kind is Kind.DATA
        rivals = self._rivals[host.name].of(new.name, mounts) if are_both_data else []
        is_rival = any(rival.container.id == old.id for rival in rivals)
        is_new = not any(each.of(new.name) for each in self._hosts)
        # At another target the two may also run side by side, so that stop must cost nothing.
        is_dispensable = old.service in self._removed and stands_alone(project, departing)
        is_in_the_way = is_rival or (is_new and (bool(at_same_target) or is_dispensable))
        if not is_in_the_way or not _can_be_stopped(project, departing, new, shared, host):
            return None
        is_exclusive = is_rival or new.kind in (Kind.SITE, Kind.WORKER)
        return Departure(old.service, departing.kind, new.name, (shared or at_same_target)[0], is_exclusive)

    def _may_get_requests(self, container: Container, project: Project) -> bool:
        """Return whether a site may pass requests on to a worker. They would fail from its stop until the switch."""
        name = container.service
        if project.services[name].kind is not Kind.WORKER:
            return False
        # After `deploy SITE` it no longer has the site's image, and only its own release shows that it is no backend.
        origin = self._history.project_with(name, container.release) or project
        has_front = all(any(guesses.possible_fronts(each, each.services[name])) for each in (project, origin))
        return has_front or bool(units.sites_of(project, project.services[name]))

    def _project_of(self, container: Container, host: HostState) -> Project | None:
        """Return the release that says what a container is; None if that is in doubt."""
        name = container.service
        if name in self._history.services:
            project = self._history.current
        else:  # a partial release has left it behind
            project = self._history.project_with(name) if container.release else None
        if project is None:
            return None
        is_data = self._rivals[host.name].is_data(container)
        if project.services[name].kind is Kind.DATA:
            return project if name in self._history.services else None
        return None if is_data else project


def exclusive_successors(departures: Sequence[Departure]) -> dict[str, tuple[str, ...]]:
    """Return, by departing service, the successors beside which it must not run again."""
    successors: dict[str, tuple[str, ...]] = {}
    for departure in departures:
        if departure.is_exclusive:
            successors[departure.service] = (*successors.get(departure.service, ()), departure.successor)
    return successors


def _is_written_by(container: Container, mount: Mount) -> bool:
    """Return whether a container writes the same data at the same target."""
    own = container.mounts.get(mount.target)
    return own is not None and own.holds_data and mount.holds_data and own.source == mount.source


def _can_be_stopped(project: Project, old: Service, new: Service, shared: Collection[str], host: HostState) -> bool:
    """Return whether a service of `project` is a worker or auxiliary, and the undo of its stop harms no data."""
    if old.kind is not Kind.WORKER:
        return is_auxiliary(project, old.name)
    if new.kind is not Kind.DATA:
        return True
    # An undo starts the worker beside the data service, which may be the same store under another name.
    others = (each for each in host.containers if each.service in project.services.keys() - {old.name})
    written_by_others = {source for each in others for source in written_sources(each.mounts.values())}
    return stands_alone(project, old) and written_by_others.issuperset(shared)


# --- a rollback ----------------------------------------------------------------------------------------------------


def takeovers(definitions: Definitions, history: History) -> Iterator[Takeover]:
    """Yield the departed data services that a rollback would start beside a rival, since it keeps today's data."""
    writers: dict[tuple[str, str], set[str]] = {}
    rivals: dict[str, Rivals] = {}
    for service in definitions.project.services_of_kind(Kind.DATA):
        for host in definitions.placement.hosts[service.name]:
            if host.name not in rivals:
                rivals[host.name] = Rivals(host.name, host.containers, history)
            for source in written_sources(definitions.mounts(service, host)):
                writers.setdefault((host.name, source), set()).add(service.name)
    for (host_name, source), names in writers.items():
        for earlier in sorted(names - history.services.keys()):
            for later in sorted(names - {earlier}):
                if not rivals[host_name].are_companions(earlier, later, source):
                    yield Takeover(earlier, later, source)


def left_out(target: Project, definitions: Definitions, history: History) -> dict[str, Takeover]:
    """Return the auxiliary services that a rollback does not start, since their rivals stay."""

    def can_be_left_out(takeover: Takeover) -> bool:
        name = takeover.service
        return is_auxiliary(target if name in target.services else definitions.project, name)

    displaced = {each.service: each for each in filter(can_be_left_out, _running_takeovers(definitions, history))}
    staying = history.services.keys() - displaced.keys()
    departed = (each for each in takeovers(definitions, history) if each.rival in staying)
    return {each.service: each for each in filter(can_be_left_out, departed)} | displaced


def _running_takeovers(definitions: Definitions, history: History) -> Iterator[Takeover]:
    """Yield the data services that are down while a rival runs, as after an undo."""
    for service in definitions.project.services_of_kind(Kind.DATA):
        for host in definitions.placement.hosts[service.name]:
            if not host.running(service.name):
                rivals = Rivals(host.name, host.containers, history).of(service.name, definitions.mounts(service, host))
                running = (rival for rival in rivals if rival.container.is_running)
                yield from (Takeover(service.name, rival.container.service, rival.source) for rival in running)
