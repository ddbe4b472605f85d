"""Finds the host names that lead to two projects, so that a write could reach the wrong database. Pure.

Docker's DNS answers with any container that has the name, on any network of the container that asks.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project.model import Project, Service
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.endpoints import (
    Endpoint,
    Neighbours,
    Network,
    container_endpoint,
    neighbour_endpoints,
    released_endpoints,
    service_endpoint,
)
from rosterd_ctl.state.history import History

_REMEDY: Final = (
    "give each project a network of its own, by removing the network's `name` and `external`. "
    "If they have to share it, take {service} off that network, or give it another name"
)


@dataclass(frozen=True, slots=True)
class Clash:
    """A name of this project's `service` that the project `other` has too. Clashes are equal by their first fields."""

    name: str
    network: Network
    other: str
    service: str = field(compare=False)
    user: str = field(compare=False)
    """A service that looks the name up, and can get either answer; empty if there is none."""
    is_other_down: bool = field(compare=False)

    @property
    def warning(self) -> str:
        """The text for a project that runs already. A plain deploy would leave its database on the old network."""
        return f"{self}. In that deploy, name all services, since a data service changes only if it is named"

    def __str__(self) -> str:
        other = f"{self.other}, which is down," if self.is_other_down else self.other
        return (
            f"{self.service}: {other} has the name {self.name} too, on {self.network}. "
            f"So {self.user} can reach the wrong project's {self.name}: {_REMEDY.format(service=self.service)}"
        )


@dataclass(frozen=True, slots=True)
class SharedNames:
    """What a plan says about the shared names."""

    refusals: Sequence[str] = ()
    warnings: Sequence[str] = ()
    notes: Sequence[str] = ()

    def without_refusals(self) -> SharedNames:
        """Return them as warnings, for a release that only returns to what has run before."""
        return SharedNames((), [*self.refusals, *self.warnings], self.notes)


def judge(
    definitions: Definitions,
    created: Sequence[Service],
    removed: Collection[str],
    hosts: Sequence[HostState],
    history: History,
    neighbours: Mapping[str, Neighbours],
) -> SharedNames:
    """Judge the project as it would run after a release. A clash that it has had before is only a warning."""
    others = _other_endpoints(hosts, neighbours)
    if not others:
        return SharedNames()
    replaced = {*removed, *(service.name for service in created)}
    after = [endpoint for endpoint in _own_endpoints(hosts, history) if endpoint.service not in replaced]
    for service in created:
        placed = definitions.placement.hosts[service.name]
        after += [service_endpoint(definitions.project, service, host) for host in placed]
    earlier = set(_clashes(_earlier_endpoints(hosts, history), others))

    refusals, warnings, unused = [], [], []
    for clash in _distinct(_clashes(after, others)):
        if clash.user and clash not in earlier:
            refusals.append(str(clash))
        elif clash.is_other_down:
            continue
        elif clash.user:
            warnings.append(clash.warning)
        else:
            unused.append(clash)
    return SharedNames(refusals, warnings, list(_notes(unused)))


def present_warnings(hosts: Sequence[HostState], history: History, neighbours: Mapping[str, Neighbours]) -> list[str]:
    """Return the used names that lead to two projects today."""
    clashes = _distinct(_clashes(_own_endpoints(hosts, history), _other_endpoints(hosts, neighbours)))
    return [clash.warning for clash in clashes if clash.user and not clash.is_other_down]


def may_share_network(project: Project) -> bool:
    """Return whether a network has a name that another project's Compose file could have too."""
    return any(network["name"] != f"{project.name}_{key}" for key, network in project.networks.items())


def _own_endpoints(hosts: Sequence[HostState], history: History) -> list[Endpoint]:
    return [container_endpoint(container, host, history) for host in hosts for container in host.containers]


def _other_endpoints(hosts: Sequence[HostState], neighbours: Mapping[str, Neighbours]) -> list[Endpoint]:
    endpoints: list[Endpoint] = []
    for host in hosts:
        endpoints += neighbour_endpoints(neighbours.get(host.name, Neighbours()), host)
    return endpoints


def _earlier_endpoints(hosts: Sequence[HostState], history: History) -> list[Endpoint]:
    """Return what runs of the project, and what its live releases have had."""
    endpoints = []
    for host in hosts:
        endpoints += [container_endpoint(each, host, history) for each in host.containers if each.is_running]
        for release in history.live_releases:
            endpoints += released_endpoints(release, history, host)
    return endpoints


def _clashes(own: Sequence[Endpoint], others: Sequence[Endpoint]) -> Iterator[Clash]:
    """Yield each name that both sides have on one network, and each used one that they have on a user's networks."""
    for ours in own:
        for theirs in others:
            for name in sorted(ours.all_names & theirs.all_names):
                yield from _clashes_of_name(name, ours, theirs, [*own, *others])


def _clashes_of_name(name: str, ours: Endpoint, theirs: Endpoint, everyone: Sequence[Endpoint]) -> Iterator[Clash]:
    def clash(network: Network, user: str = "") -> Clash:
        return Clash(name, network, theirs.project, ours.service, user, theirs.is_down)

    our_networks, their_networks = ours.networks_with(name), theirs.networks_with(name)
    yield from map(clash, sorted(our_networks & their_networks))
    for user in everyone:
        to_ours, to_theirs = our_networks.intersection(user.names), their_networks.intersection(user.names)
        if to_ours and to_theirs and _looks_up(user, name, (ours, theirs)):
            to_stranger = to_theirs if user.project == ours.project else to_ours
            title = user.service if user.service == user.project else f"{user.service} of {user.project}"
            yield from (clash(network, title) for network in sorted(to_ours & to_theirs or to_stranger))


def _looks_up(user: Endpoint, name: str, holders: Sequence[Endpoint]) -> bool:
    """Return whether a service uses a name. It reaches what it needs by the service's name, unless it shows another."""
    if name in user.mentions:
        return True
    for holder in holders:
        is_needed = holder.project == user.project and holder.service in user.needs
        if is_needed and name == holder.service.lower() and not user.mentions & holder.all_names:
            return True
    return False


def _distinct(clashes: Iterator[Clash]) -> list[Clash]:
    """Return the gravest one of each set of equal clashes."""
    gravest_first = sorted(clashes, key=lambda clash: (not clash.user, clash.is_other_down))
    return list(dict.fromkeys(gravest_first))


def _notes(unused: Sequence[Clash]) -> Iterator[str]:
    """Yield one note for each name and network, since many previews may share a proxy's network."""
    projects = defaultdict(list)
    for clash in unused:
        projects[clash.name, clash.network].append(clash.other)
    for (name, network), others in projects.items():
        yield f"on {network}, the name {name} also leads to {', '.join(sorted(others))}; no service is seen to use it"
