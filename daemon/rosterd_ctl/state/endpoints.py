"""Services as Docker's DNS sees them: the names to which each answers, and those that it looks up. Pure."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from rosterd_ctl.project.host_names import mentioned_hosts
from rosterd_ctl.project.model import COMPLETED, Kind, Project, Service
from rosterd_ctl.remote.running import PROJECT, Container, HostState
from rosterd_ctl.state.history import History, Release

_DEPENDS_ON: Final = "com.docker.compose.depends_on"


@dataclass(frozen=True, slots=True)
class Neighbours:
    """The other projects on one host that may share a network with this one."""

    containers: Sequence[Container] = ()
    histories: Mapping[str, History] = field(default_factory=dict)
    """By project. Only those of rosterctl have one."""
    data_owners: Mapping[str, str] = field(default_factory=dict)
    """For each volume and path in their records, a project that writes it."""


class Network(NamedTuple):
    """`host` is empty for an overlay network, which is one and the same on all hosts."""

    name: str
    host: str

    @classmethod
    def on(cls, host: HostState, name: str) -> Network:
        spans_hosts = host.networks.get(name, {}).get("Scope") == "swarm"
        return cls(name, "" if spans_hosts else host.name)

    def __str__(self) -> str:
        return f"the network {self.name} of {self.host}" if self.host else f"the network {self.name}"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A container, or a service that gets one. Outside Compose, a container's name is its `project` and `service`."""

    project: str
    service: str
    names: Mapping[Network, frozenset[str]]
    """In lower case, since DNS ignores case."""
    mentions: frozenset[str] = frozenset()
    """The host names in its variables, its command and its proxy configuration."""
    needs: frozenset[str] = frozenset()
    """The services of its project to which it may connect, under a name that only its source has."""
    is_down: bool = False
    """It has no container, but would get one with its project's next deploy or rollback."""

    @property
    def all_names(self) -> frozenset[str]:
        return frozenset().union(*self.names.values())

    def networks_with(self, name: str) -> set[Network]:
        return {network for network, names in self.names.items() if name in names}


def service_endpoint(project: Project, service: Service, host: HostState) -> Endpoint:
    """Return what a new container of a service would be on a host."""
    definition = service.definition
    own_names = {service.name, definition.get("container_name"), definition.get("hostname")}
    names = {}
    for key, settings in definition.get("networks", {}).items():
        aliases = (settings or {}).get("aliases", ())
        names[Network.on(host, project.networks[key]["name"])] = _lowered({*own_names, *aliases})
    mode, _, lender = definition.get("network_mode", "").partition(":")
    if mode == "service" and lender in project.services:  # it looks names up there, and has none of its own
        for key in project.services[lender].definition.get("networks", ()):
            names[Network.on(host, project.networks[key]["name"])] = frozenset()
    command = [*(definition.get("entrypoint") or ()), *(definition.get("command") or ())]
    mentions = mentioned_hosts(service.environment, command) | _lowered(service.upstreams)
    return Endpoint(project.name, service.name, names, frozenset(mentions), _needs_of(project, service))


def _needs_of(project: Project, service: Service) -> frozenset[str]:
    """Return the services that it depends on, and the databases, which run only in order to be used."""
    needs = {name for name, condition in service.needs.items() if condition != COMPLETED}
    if service.kind is not Kind.DATA:
        needs.update(data.name for data in project.services_of_kind(Kind.DATA) if data.offered_ports)
    return frozenset(needs)


def container_endpoint(container: Container, host: HostState, history: History) -> Endpoint:
    """Return a container's endpoint, with what only its project's history knows."""
    names = {Network.on(host, network): _lowered(names) for network, names in container.networks.items()}
    mentions = frozenset(mentioned_hosts(container.environment, container.command))
    dependencies = (entry.split(":") for entry in container.labels.get(_DEPENDS_ON, "").split(","))
    needs = frozenset(name for name, *details in dependencies if name and COMPLETED not in details)
    if project := history.project_with(container.service, container.release):
        service = project.services[container.service]
        mentions |= _lowered(service.upstreams)
        needs |= _needs_of(project, service)
    owner = container.labels.get(PROJECT, container.name)
    return Endpoint(owner, container.service or container.name, names, mentions, needs)


def released_endpoints(release: Release, history: History, host: HostState) -> Iterator[Endpoint]:
    """Yield the services that a release has on a host. One that no release has started may be on any host."""
    if release.project is None:
        return
    for name, service in release.project.services.items():
        hosts = release.hosts.get(name) or history.hosts_of(name)
        if not hosts or host.name in hosts:
            yield service_endpoint(release.project, service, host)


def neighbour_endpoints(neighbours: Neighbours, host: HostState) -> Iterator[Endpoint]:
    """Yield the containers of other projects, also stopped ones, and the services that their records have."""
    present = set()
    for container in neighbours.containers:
        history = neighbours.histories.get(container.labels.get(PROJECT, ""), History())
        endpoint = container_endpoint(container, host, history)
        present.add((endpoint.project, endpoint.service))
        yield endpoint
    for history in neighbours.histories.values():
        if history.unfinished:
            yield from released_endpoints(history.unfinished, history, host)
        for release in history.live_releases[-1:]:
            for endpoint in released_endpoints(release, history, host):
                if (endpoint.project, endpoint.service) not in present:
                    yield replace(endpoint, is_down=True)


def _lowered(names: Collection[str | None]) -> frozenset[str]:
    return frozenset(name.lower() for name in names if name)
