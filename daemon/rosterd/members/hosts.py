"""Makes ordinary members of the containers that Docker hosts list. The daemon and all commands share this.

Gossip says which hosts exist, and each host's list says which containers it runs.

- A container is a member at its host's address, at the port that the host forwards to it. So it is the same server on
  every balancer, and no other container gets its endpoint.
- It has no gossip endpoint: its gossip port is 0, which Serf gives to no member.
- It has left once a newer list lacks it. While its host is not alive it has failed, and its health check decides.
- One that has left has the tag `REMOVED` while its host is alive, and means no container of its role to run.
  It has the tag `DELETED` too if no such container exists any more, as one does during a restart.
- One with the tag `RETIRED` counts as deleted, also while it runs. The policy keeps no server for it.
- A lost list is not an empty list: the last one counts until another arrives.
- Of hosts with one name, the one that was admitted last serves. The containers of the others count as retired.
"""

from __future__ import annotations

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
"""A list remembers so many departed containers, besides those of its last change."""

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
        """What a host keeps when its agent restarts."""
        return f"{self.name} {self.address}"


@dataclass(frozen=True, slots=True)
class HostList:
    """The last list of a host, and the containers that earlier ones had, the latest to depart first."""

    running: Listing = field(default_factory=dict)
    departed: Listing = field(default_factory=dict)
    roles: frozenset[str] | None = None
    """Those that are meant to run on the host; None if it has not said so since this daemon started."""
    is_alone: bool = False
    """It knows of no other host or balancer to join."""
    problems: tuple[Problem, ...] = ()
    stopped: frozenset[str] | None = None
    """The other roles that still have containers there; None if that is not known."""
    superseded_by: Admission | None = None
    """A later admission of the host's name. It is kept here, since Serf forgets the other host once that is down."""

    def after(self, running: Listing, roles: frozenset[str] | None = None, *, is_alone: bool = False) -> HostList:
        just_now = {name: tags for name, tags in self.running.items() if name not in running}
        earlier = (each for each in self.departed.items() if each[0] not in running)
        return HostList(running, just_now | dict(islice(earlier, MAX_DEPARTED)), roles, is_alone)

    def retiring(self, short_ids: Container[str]) -> HostList:
        """Return the list in which each run of these containers is marked."""
        return replace(self, running=_retiring(self.running, short_ids), departed=_retiring(self.departed, short_ids))


def _retiring(containers: Listing, short_ids: Container[str]) -> Listing:
    marks = dict.fromkeys((RETIRED, REMOVED, DELETED), "true")
    retired = {run: {**tags, **marks} for run, tags in containers.items() if tags.get(CONTAINER, "") in short_ids}
    return {**containers, **retired}


def hosts_in(records: Iterable[MemberRecord]) -> tuple[Host, ...]:
    """Return the hosts among Serf's members, each once: by its alive member if it has one."""
    found: dict[str, Host] = {}
    for record in records:
        host = _host(record) if _LIST_PORT in record.tags and record.port else None
        if host is not None and (host.key not in found or _recency(host) >= _recency(found[host.key])):
            found[host.key] = host
    first = sorted(found.values(), key=lambda host: (not host.is_alive, host.key))[:MAX_HOSTS]
    return tuple(sorted(first, key=lambda host: host.key))


def _recency(host: Host) -> tuple[bool, int]:
    return host.is_alive, host.admission_number


def _host(record: MemberRecord) -> Host | None:
    member = parse_member(record)
    if not isinstance(member, Member):
        return None
    name, port = member.tags.get(listing.HOST, ""), port_of(member.tags.get(listing.LIST_PORT, ""))
    if not NAME.fullmatch(name) or port is None:
        return None
    return Host(name, member.address, port, member.name, record.status == b"alive", twins.number_in(member.tags))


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
    superseded, marked = superseded_hosts(hosts, lists), dict(lists)
    for host in hosts:
        if host.key in superseded or host.key in lists:
            marked[host.key] = replace(lists.get(host.key, HostList()), superseded_by=superseded.get(host.key))
    return marked


def records_of(host: Host, containers: HostList) -> tuple[MemberRecord, ...]:
    """Return the members that a host's list stands for."""
    departed = _records(host, _departed(host, containers), b"left")
    return (*departed, *_records(host, containers.running, b"alive" if host.is_alive else b"failed"))


def _retired_records(host: Host, containers: HostList) -> Iterator[MemberRecord]:
    """Return a superseded host's members. Were they only left out, their servers would be kept while they respond."""
    runs = {**containers.departed, **containers.running}
    return _records(host, {run: {**tags, RETIRED: "true"} for run, tags in runs.items()}, b"left")


def _departed(host: Host, containers: HostList) -> Listing:
    if not host.is_alive or containers.roles is None:
        return containers.departed
    marked = {run: dict(tags) for run, tags in containers.departed.items()}
    for tags in marked.values():
        if tags.get("role") not in containers.roles:
            tags[REMOVED] = "true"
            if containers.stopped is not None and tags.get("role") not in containers.stopped:
                tags[DELETED] = "true"
    return marked


def _records(host: Host, containers: Listing, status: bytes) -> Iterator[MemberRecord]:
    for run, tags in containers.items():
        placed = {**tags, "node": f"{tags.get('node', run)}@{host.name}", listing.HOST: host.name}
        raw = {key.encode(): value.encode() for key, value in placed.items()}
        name = listing.member_name(run, host.name).encode()
        yield MemberRecord(name, host.address.packed, 0, raw, b"left" if RETIRED in tags else status)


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
    """Return whether there is one host, which joins no other and means no container to run, as in a new cluster."""
    if len(hosts) != 1:
        return False
    only = lists.get(hosts[0].key, HostList())
    return only.is_alone and only.roles == frozenset()


def problems_of(hosts: Sequence[Host], lists: Mapping[str, HostList]) -> Iterator[HostProblem]:
    """Yield what the alive hosts report. Any other host could never take a report back."""
    superseded = superseded_hosts(hosts, lists)
    for host in hosts:
        if host.is_alive and host.key in superseded:
            yield HostProblem(host.name, twins.superseded_problem(str(host.address), superseded[host.key].address))
        elif host.is_alive and host.key in lists:
            for problem in lists[host.key].problems:
                yield HostProblem(host.name, problem.text, problem.container, problem.crashes)
            for run, tags in lists[host.key].running.items():
                if RETIRED in tags:
                    yield HostProblem(host.name, WHY_RETIRED, tags.get("node", run))


def address_problems(records: Iterable[MemberRecord], hosts: Sequence[Host]) -> Iterator[HostProblem]:
    """Yield a problem for each machine that has a host's files and not its address: that host, or a copy of it."""
    for record in records:
        if _AWAITS not in record.tags or record.status != b"alive":
            continue
        member = parse_member(record)
        if not isinstance(member, Member) or not (awaited := twins.parse_awaited(member.tags[twins.AWAITS])):
            continue
        name, own_address = awaited
        namesakes = [host for host in hosts if host.is_alive and host.name == name]
        if namesakes:
            original = max(host.admission for host in namesakes)
            yield HostProblem(name, twins.copy_problem(str(member.address), original.address))
        else:
            yield HostProblem(name, twins.moved_problem(own_address, str(member.address)))


def place_of(member: Member) -> str:
    """Return HOST/PROJECT/SERVICE for a container, as far as that is known. All machines share the empty place."""
    if member.is_listed:
        return f"{member.tags[listing.HOST]}/{member.tags.get(listing.COMPOSE, '')}"
    return member.tags.get(REGISTRAR, "").partition("/")[0]


def project_of(place: str) -> str:
    return place.partition("/")[2].partition("/")[0]


def is_meant(wanted: str, name: str, node: str) -> bool:
    """Return whether a person's word means a member: its name, its node, CONTAINER alone, or @HOST."""
    container, at, host = node.partition("@")
    return wanted in (name, node) or (bool(at) and wanted in (container, f"@{host}"))


def host_of(record: MemberRecord, hosts: Iterable[Host]) -> Host | None:
    """Return the host that lists a member; None for a member of Serf."""
    if not record.is_listed:
        return None
    place = record.tags[_HOST], record.address
    return next((host for host in hosts if (host.name.encode(), host.address.packed) == place), None)
