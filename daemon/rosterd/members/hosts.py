"""Turns the containers that Docker hosts list into ordinary members. The daemon and all commands share this.

Gossip says which hosts exist, and each host's list says which containers it runs.

- A container is a member at its host's address, at the port that the host forwards to it. So it is the same server on
  every balancer, and no other container gets its endpoint.
- It has no gossip endpoint: its gossip port is 0, which Serf gives to no member.
- It has left once a newer list lacks it. While its host is not alive it has failed, and its health check decides.
- A container that has left gets the tag `REMOVED` if its host is alive, and intends to run no container of that role.
  It also gets `DELETED` if the host has no stopped container of that role either. During a restart there is one.
- A container with the tag `RETIRED` counts as deleted, even while it runs. The policy keeps no server for it.
  A deploy retires the containers that it could not remove, such as those of a host that was down.
- A lost list is not an empty list: the last one counts until another arrives.
- Of hosts with one name, such as a host and a copy of its disk, the one that was admitted last serves. The others are
  superseded, and their containers count as retired.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from rosterd.members.validation import NAME, parse_member
from rosterd.model import Address, Member, MemberRecord
from rosterd.model.member import HostProblem
from rosterd_node.hosts import listing, twins
from rosterd_node.hosts.listing import RETIRED, Listing, Problem
from rosterd_node.hosts.twins import Admission
from rosterd_node.shared.endpoints import port_of
from rosterd_node.shared.tags import CONTAINER, REGISTRAR

MAX_HOSTS: Final = 256
MAX_DEPARTED: Final = 50
"""How many departed containers a list remembers, besides those of its last change."""

REMOVED: Final = "registrar.removed"
DELETED: Final = "registrar.deleted"

WHY_RETIRED: Final = (
    "it is retired, since it was replaced, undone or taken down: `rosterctl deploy` in its project removes it. "
    "If you were taking the project down, repeat that command instead"
)

_HOST: Final = listing.HOST.encode()
_LIST_PORT: Final = listing.LIST_PORT.encode()
_AWAITS: Final = twins.AWAITS.encode()


@dataclass(frozen=True, slots=True)
class Host:
    """A Docker host. `agent` is the Serf name of its member, which is new at each start."""

    name: str
    address: Address
    list_port: int
    agent: str
    is_alive: bool
    admission_number: int = 0

    @property
    def admission(self) -> Admission:
        return Admission(self.admission_number, str(self.address))

    @property
    def key(self) -> str:
        """Identifies the host across restarts of its agent."""
        return f"{self.name} {self.address}"


@dataclass(frozen=True, slots=True)
class HostList:
    """The last list of a host, and the containers that earlier ones had, the latest to depart first."""

    running: Listing = field(default_factory=dict)
    departed: Listing = field(default_factory=dict)
    roles: frozenset[str] | None = None
    """The roles that the host intends to run; None if it has not said so since this daemon started."""
    is_alone: bool = False
    """The host knows of no other host or balancer to join."""
    problems: tuple[Problem, ...] = ()
    stopped: frozenset[str] | None = None
    """The other roles that still have containers there; None if that is not known."""
    superseded_by: Admission | None = None
    """A later admission of the host's name. It is kept here, since Serf forgets the other host once that is down."""

    def after(self, running: Listing, roles: frozenset[str] | None = None, *, is_alone: bool = False) -> HostList:
        """Return the list after the host has reported these containers. Those that it no longer names have departed."""
        just_departed = {run: tags for run, tags in self.running.items() if run not in running}
        departed_earlier = ((run, tags) for run, tags in self.departed.items() if run not in running)
        departed = just_departed | dict(islice(departed_earlier, MAX_DEPARTED))
        return HostList(running, departed, roles, is_alone)

    def with_retired(self, short_ids: Container[str]) -> HostList:
        """Return the list in which each run of the containers with these ids is tagged as retired."""
        running = _with_retired(self.running, short_ids)
        departed = _with_retired(self.departed, short_ids)
        return replace(self, running=running, departed=departed)


def _with_retired(containers: Listing, short_ids: Container[str]) -> Listing:
    marks = dict.fromkeys((RETIRED, REMOVED, DELETED), "true")
    retired = {run: {**tags, **marks} for run, tags in containers.items() if tags.get(CONTAINER, "") in short_ids}
    return {**containers, **retired}


def hosts_in(records: Iterable[MemberRecord]) -> tuple[Host, ...]:
    """Return the hosts among Serf's members, ordered by key.

    Each restart of a host's agent leaves a dead member behind. The host is returned once, by its alive member if any.
    """
    found: dict[str, Host] = {}
    for record in records:
        is_host_agent = _LIST_PORT in record.tags and record.port != 0
        host = _parse_host(record) if is_host_agent else None
        if host is None:
            continue
        known = found.get(host.key)
        if known is None or _recency(host) >= _recency(known):
            found[host.key] = host
    alive_first = sorted(found.values(), key=lambda host: (not host.is_alive, host.key))
    return tuple(sorted(alive_first[:MAX_HOSTS], key=lambda host: host.key))


def _recency(host: Host) -> tuple[bool, int]:
    return host.is_alive, host.admission_number


def _parse_host(record: MemberRecord) -> Host | None:
    """Return the host whose agent this member is; None if the member or its tags are not valid."""
    member = parse_member(record)
    if not isinstance(member, Member):
        return None
    name = member.tags.get(listing.HOST, "")
    list_port = port_of(member.tags.get(listing.LIST_PORT, ""))
    if not NAME.fullmatch(name) or list_port is None:
        return None
    return Host(
        name,
        member.address,
        list_port,
        agent=member.name,
        is_alive=record.status == b"alive",
        admission_number=twins.number_in(member.tags),
    )


def superseded_hosts(hosts: Sequence[Host], lists: Mapping[str, HostList]) -> dict[str, Admission]:
    """Return, by `Host.key`, the hosts that must not serve, each with the later admission of its name.

    A host stays superseded while the other one is down, until it is admitted again: its data is out of date.
    A host without an admission may have been set up by 0.6.0 to replace a dead one, so only an alive one supersedes it.
    """
    by_name: dict[str, list[Host]] = {}
    for host in hosts:
        by_name.setdefault(host.name, []).append(host)
    superseded = {}
    for host in hosts:
        rivals = [other.admission for other in by_name[host.name] if other.is_alive or host.admission_number]
        if host.key in lists and (remembered := lists[host.key].superseded_by):
            rivals.append(remembered)
        if later := [rival for rival in rivals if rival.supersedes(host.admission)]:
            superseded[host.key] = max(later)
    return superseded


def with_superseded_marked(hosts: Sequence[Host], lists: Mapping[str, HostList]) -> dict[str, HostList]:
    """Return the lists in which `superseded_by` is up to date for these hosts."""
    superseded = superseded_hosts(hosts, lists)
    marked = dict(lists)
    for host in hosts:
        if host.key in superseded or host.key in lists:
            host_list = lists.get(host.key, HostList())
            marked[host.key] = replace(host_list, superseded_by=superseded.get(host.key))
    return marked


def records_of(host: Host, containers: HostList) -> tuple[MemberRecord, ...]:
    """Return the members that a host's list stands for."""
    departed = _records(host, _departed_with_removals_tagged(host, containers), b"left")
    running = _records(host, containers.running, b"alive" if host.is_alive else b"failed")
    return (*departed, *running)


def _retired_records(host: Host, containers: HostList) -> Iterator[MemberRecord]:
    """Return a superseded host's members. Were they only left out, their servers would be kept while they respond."""
    runs = {**containers.departed, **containers.running}
    retired = {run: {**tags, RETIRED: "true"} for run, tags in runs.items()}
    return _records(host, retired, b"left")


def _departed_with_removals_tagged(host: Host, containers: HostList) -> Listing:
    """Return the departed containers, with the tags `REMOVED` and `DELETED` where the host has said so."""
    if not host.is_alive or containers.roles is None:
        return containers.departed
    tagged = {run: dict(tags) for run, tags in containers.departed.items()}
    for tags in tagged.values():
        role = tags.get("role")
        if role in containers.roles:
            continue
        tags[REMOVED] = "true"
        if containers.stopped is not None and role not in containers.stopped:
            tags[DELETED] = "true"
    return tagged


def _records(host: Host, containers: Listing, status: bytes) -> Iterator[MemberRecord]:
    for run, tags in containers.items():
        name = listing.member_name(run, host.name).encode()
        node = f"{tags.get('node', run)}@{host.name}"
        member_tags = {**tags, "node": node, listing.HOST: host.name}
        raw_tags = {key.encode(): value.encode() for key, value in member_tags.items()}
        yield MemberRecord(name, host.address.packed, 0, raw_tags, b"left" if RETIRED in tags else status)


def with_containers(records: Sequence[MemberRecord], lists: Mapping[str, HostList]) -> tuple[MemberRecord, ...]:
    """Return Serf's members, and after them the containers of its hosts; `lists` are by `Host.key`."""
    if not lists:
        return tuple(records)
    hosts = hosts_in(records)
    superseded = superseded_hosts(hosts, lists)
    retired: dict[bytes, MemberRecord] = {}
    serving: dict[bytes, MemberRecord] = {}
    for host in hosts:
        if host.key not in lists:
            continue
        if host.key in superseded:
            retired |= {each.name: each for each in _retired_records(host, lists[host.key])}
        else:
            serving |= {each.name: each for each in records_of(host, lists[host.key])}
    listed = retired | serving  # a copy's containers may have the names of the original's
    for record in records:
        listed.pop(record.name, None)  # a list displaces no member of Serf
    return (*records, *listed.values())


def expects_no_server(hosts: Sequence[Host], lists: Mapping[str, HostList]) -> bool:
    """Return whether there is one host, which joins no other and intends to run no container, as in a new cluster."""
    if len(hosts) != 1:
        return False
    only = lists.get(hosts[0].key, HostList())
    return only.is_alone and only.roles == frozenset()


def problems_of(hosts: Sequence[Host], lists: Mapping[str, HostList]) -> Iterator[HostProblem]:
    """Yield the problems of the alive hosts. A host that is down could never withdraw what it has reported."""
    superseded = superseded_hosts(hosts, lists)
    for host in hosts:
        if not host.is_alive:
            continue
        if host.key in superseded:
            successor = superseded[host.key]
            yield HostProblem(host.name, twins.superseded_problem(str(host.address), successor.address))
        elif host.key in lists:
            for problem in lists[host.key].problems:
                yield HostProblem(host.name, problem.text, problem.container, problem.crashes)
            for run, tags in lists[host.key].running.items():
                if RETIRED in tags:
                    yield HostProblem(host.name, WHY_RETIRED, tags.get("node", run))


def address_problems(records: Iterable[MemberRecord], hosts: Sequence[Host]) -> Iterator[HostProblem]:
    """Yield a problem for each machine that has booted from a host's disk, and lacks that host's address.

    The machine is a copy if a host of that name is alive. Otherwise it is the host itself, which has moved.
    """
    for record in records:
        if _AWAITS not in record.tags or record.status != b"alive":
            continue
        member = parse_member(record)
        if not isinstance(member, Member):
            continue
        awaited = twins.parse_awaited(member.tags[twins.AWAITS])
        if not awaited:
            continue
        name, awaited_address = awaited
        namesakes = [host for host in hosts if host.is_alive and host.name == name]
        if namesakes:
            original = max(host.admission for host in namesakes)
            yield HostProblem(name, twins.copy_problem(str(member.address), original.address))
        else:
            yield HostProblem(name, twins.moved_problem(awaited_address, str(member.address)))


def place_of(member: Member) -> str:
    """Return HOST/PROJECT/SERVICE for a container, as far as that is known. All machines share the empty place."""
    if member.is_listed:
        return f"{member.tags[listing.HOST]}/{member.tags.get(listing.COMPOSE, '')}"
    return member.tags.get(REGISTRAR, "").partition("/")[0]


def project_of(place: str) -> str:
    """Return the PROJECT in a result of `place_of`; empty if it has none."""
    _host, _, project_and_service = place.partition("/")
    return project_and_service.partition("/")[0]


def matches_name(wanted: str, name: str, node: str) -> bool:
    """Return whether what an operator typed selects a member: its Serf name, its node, CONTAINER alone, or @HOST."""
    if wanted in (name, node):
        return True
    container, at_sign, host = node.partition("@")
    return bool(at_sign) and wanted in (container, f"@{host}")


def host_of(record: MemberRecord, hosts: Iterable[Host]) -> Host | None:
    """Return the host that lists a member; None for a member of Serf."""
    if not record.is_listed:
        return None
    host_name = record.tags[_HOST]
    for host in hosts:
        if host.name.encode() == host_name and host.address.packed == record.address:
            return host
    return None
