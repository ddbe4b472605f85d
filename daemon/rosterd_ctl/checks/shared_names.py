"""Finds the host names that lead to two projects, so that a write could reach the wrong database. Pure.

Docker's DNS answers with any container that has the name, on any network of the container that asks.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.project.model import Project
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
    def as_new(self) -> Finding:
        return Finding(Check.NAME_CLASH, self.service, self._fact, _REMEDY.format(service=self.service))

    @property
    def as_present(self) -> Finding:
        """The finding for a project that runs already. A plain deploy would leave its database on the old network."""
        remedy = _REMEDY.format(service=self.service)
        remedy += ". In that deploy, name all services, since a data service changes only if it is named"
        return Finding(Check.SHARED_NAME, self.service, self._fact, remedy)

    @property
    def _fact(self) -> str:
        other = f"{self.other}, which is down," if self.is_other_down else self.other
        return (
            f"{other} has the name {self.name} too, on {self.network}. "
            f"So {self.user} can reach the wrong project's {self.name}"
        )


def findings(proposal: Proposal) -> Iterator[Finding]:
    """Yield the clashes of the project as it would run after the release."""
    hosts = proposal.hosts
    history = proposal.history
    others = _other_endpoints(hosts, proposal.request.neighbours)
    if not others:
        return
    replaced = {*proposal.plan.removed, *proposal.created_names}
    after = [endpoint for endpoint in _own_endpoints(hosts, history) if endpoint.service not in replaced]
    after += [service_endpoint(proposal.project, service, host) for service, host in proposal.creations()]
    earlier = set(_clashes(_earlier_endpoints(hosts, history), others))

    unused = []
    for clash in _distinct(_clashes(after, others)):
        if clash.user and clash not in earlier:
            yield clash.as_new
        elif clash.is_other_down:
            continue
        elif clash.user:
            yield clash.as_present
        else:
            unused.append(clash)
    yield from _notes(unused)


def present_warnings(hosts: Sequence[HostState], history: History, neighbours: Mapping[str, Neighbours]) -> list[str]:
    """Return the used names that lead to two projects today."""
    clashes = _distinct(_clashes(_own_endpoints(hosts, history), _other_endpoints(hosts, neighbours)))
    return [clash.as_present.sentence for clash in clashes if clash.user and not clash.is_other_down]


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

    our_networks = ours.networks_with(name)
    their_networks = theirs.networks_with(name)
    yield from map(clash, sorted(our_networks & their_networks))
    for user in everyone:
        to_ours = our_networks.intersection(user.names)
        to_theirs = their_networks.intersection(user.names)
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


def _notes(unused: Sequence[Clash]) -> Iterator[Finding]:
    """Yield one note for each name and network, since many previews may share a proxy's network."""
    projects = defaultdict(list)
    for clash in unused:
        projects[clash.name, clash.network].append(clash.other)
    for (name, network), others in projects.items():
        fact = f"on {network}, the name {name} also leads to {', '.join(sorted(others))}; no service is seen to use it"
        yield Finding(Check.UNUSED_SHARED_NAME, "", fact)
