"""The rules that turn a service's candidates into servers or exclusions. `Rules.apply` runs them in order."""

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import Final, NamedTuple

from rosterd.members.node_entries import OUT_BY_ENTRY
from rosterd.members.table import Table
from rosterd.members.validation import effective_address
from rosterd.model import Address, AdminState, Entry, Member, Server, Status, member_of
from rosterd.policy.candidates import (
    NO_OTHERS,
    Candidate,
    NeedsFullDecision,
    OtherServers,
    Ports,
    candidates,
    endpoint_of,
)
from rosterd.policy.exclusions import (
    DECLARATION_REFUSED,
    LOCAL_PORT,
    NAME_IN_TEMPLATE,
    OUTSIDE_NETWORKS,
    OWN_LISTENER,
    Exclusion,
    ExclusionKind,
)
from rosterd.policy.hold import LEFT, OVERDUE, Held, HoldRules
from rosterd.policy.ids import with_ids
from rosterd.policy.inputs import EndpointUses, Own, PolicyInput
from rosterd.policy.maximum import Maximum
from rosterd.services.servers import static_name
from rosterd.settings import PolicySettings, ServiceSettings
from rosterd_node.hosts.listing import PORTS as HOST_PORTS
from rosterd_node.shared.verdicts import NAME_OF_FIXED_SERVER

# --- flap damping ------------------------------------------------------------------------------------------------

# A damped member without a server gets none. One with a server keeps that line: until the damping ends, it can drain
# the server, but can neither bring it back nor move it. If no other server would serve, the member is admitted, unless
# it is damped strictly.


def admitted(
    service: str,
    wanted: list[Candidate],
    served: Mapping[str, Server],
    view: PolicyInput,
    others: OtherServers = NO_OTHERS,
) -> tuple[list[Candidate], list[Exclusion]]:
    """Return the candidates that are admitted, and the damped ones. A member that flaps is better than no server."""
    inside: list[Candidate] = []
    outside: list[Candidate] = []
    for each in wanted:
        if each.hold is not None or member_of(each.server.name) not in view.damped_until:
            inside.append(each)
        elif kept := _damped_line(each.server, served.get(each.server.name)):
            inside.append(each if kept == each.server else replace(each, server=kept))
        else:
            outside.append(each)
    with_weight = [(service, each.server.name) for each in inside if each.server.weight > 0]
    may_serve = (view.answering.get(key, True) and key not in view.manual_states for key in with_weight)
    ends = view.damped_until
    if not others.may_answer and not any(may_serve):
        ends = {**view.damped_until, **view.strictly_damped_until}
        inside += (each for each in outside if member_of(each.server.name) not in view.strictly_damped_until)
    lines = {each.server.name: each.server for each in inside}
    damped = [each.server.name for each in wanted if lines.get(each.server.name) != each.server]
    return inside, [Exclusion.flapping(service, name, ends[member_of(name)]) for name in damped]


def _damped_line(server: Server, line: Server | None) -> Server | None:
    """Return the server that a damped member keeps; None if it has no line, or would move."""
    if line is None or line.endpoint != server.endpoint:
        return None
    if line.weight == 0:
        return line
    return replace(server, weight=line.weight) if server.weight > 0 else server


# --- addresses and names -----------------------------------------------------------------------------------------

# No member serves from outside `networks`, from loopback unless `networks` names it, at an address and port on which
# the balancer listens, or at another port of this machine that `own_ports` does not name. Otherwise any program that
# reaches the gossip port could direct requests to anything that this machine can connect to. A container that this
# machine lists as a Docker host may have one of the ports that hosts forward.


def split_barred(
    service: str, wanted: Iterable[Candidate], check: Callable[[Server], tuple[ExclusionKind, str] | None]
) -> tuple[list[Candidate], list[Exclusion]]:
    """Apply a rule that looks at one server at a time; `check` returns kind and reason if it excludes the server."""
    allowed: list[Candidate] = []
    barred: list[Exclusion] = []
    for candidate in wanted:
        if found := check(candidate.server):
            kind, reason = found
            barred.append(Exclusion(kind, service, candidate.server.name, reason))
        else:
            allowed.append(candidate)
    return allowed, barred


class _Network(NamedTuple):
    """One of `policy.networks`, as integers."""

    version: int
    first: int
    mask: int


@dataclass(frozen=True, slots=True)
class AddressRules:
    """The address and name rules of one service.

    Python hashes and compares addresses slowly, and there may be thousands. So addresses are looked up as integers
    first, in `own_numbers` and `networks`.
    """

    own: Own
    own_numbers: frozenset[int]
    own_ports: frozenset[int]
    names_of_template: Container[str]
    refused_names: Container[str]
    allowed_ports: Container[int]
    networks: tuple[_Network, ...]
    entries: Mapping[str, Entry]

    @classmethod
    def of(cls, service: str, view: PolicyInput, limits: PolicySettings, table: Table) -> AddressRules:
        return cls(
            entries=table.entries,
            own=view.own,
            own_numbers=frozenset(map(int, view.own.addresses)),
            own_ports=frozenset(port for _, port in view.own.binds),
            names_of_template=view.template_servers.get(service, {}),
            refused_names={name for refused_in, name in view.refused if refused_in == service},
            allowed_ports=limits.own_ports,
            networks=tuple(
                _Network(each.version, int(each.network_address), int(each.netmask)) for each in limits.networks
            ),
        )

    def check(self, server: Server) -> tuple[ExclusionKind, str] | None:
        """Return why this server may not be served under its name or at its address; None if it may."""
        if server.name in self.names_of_template:
            remedy = "rename one of the two, or delete its line"
            return NAME_IN_TEMPLATE, f"{NAME_OF_FIXED_SERVER}: {remedy}"
        if member_of(server.name) in self.refused_names:
            return DECLARATION_REFUSED, "what it declares is refused"
        address, port = server.address, server.port
        target = effective_address(address)
        if port in self.own_ports and (target, port) in self.own:
            return OWN_LISTENER, f"{_shown(address)} port {port} is the balancer's own"
        # An IPv6 address with the number of an IPv4 address contains that one, which is its target then.
        if int(target) in self.own_numbers and not target.is_loopback and not self._may_be_local(server):
            reason = f"{_shown(address)} is this machine's own address: policy.own_ports does not name port {port}"
            return LOCAL_PORT, reason
        return self._check_network(address, target)

    def _may_be_local(self, server: Server) -> bool:
        """Return whether a server at one of this machine's addresses has a port that is allowed there."""
        # An inherited server has no record, and has passed this rule before.
        record = self.entries[member_of(server.name)].record
        is_forwarded = server.port in HOST_PORTS and (not record or record.is_listed)
        return server.port in self.allowed_ports or is_forwarded

    def _check_network(self, address: Address, target: Address) -> tuple[ExclusionKind, str] | None:
        if not self.networks:
            if target.is_loopback:
                return OUTSIDE_NETWORKS, f"address {_shown(address)} is loopback, which policy.networks does not name"
            return None
        version = address.version
        number = int(address)
        if any(version == each and number & mask == first for each, first, mask in self.networks):
            return None
        return OUTSIDE_NETWORKS, f"address {address} is in none of policy.networks"


def _shown(address: Address) -> str:
    target = effective_address(address)
    return f"{address}" if target == address else f"{address}, which leads to {target},"


# --- endpoint conflicts ------------------------------------------------------------------------------------------

# An address and port is served once in a service, whatever the notation. Among several claims, in this order: a server
# that takes traffic precedes one that does not; an alive member precedes a held one; the member that served there first
# (`EndpointHistory`); the one that has it now; the first name.
#
# Across services, a reused address ends a hold: the server of a departed member must not lead to another application.

NEVER_SERVED: Final = 2**31
"""Rank of a server at an endpoint where it never served: after all servers that did."""


class _Claim(NamedTuple):
    """A candidate's claim to its endpoint. The smallest one wins, so False precedes True."""

    is_last_resort: bool
    gives_way: bool
    is_held: bool
    rank_in_history: int
    is_new_there: bool
    name: str


def one_per_endpoint(
    service: str,
    wanted: Sequence[Candidate],
    served: Mapping[str, Server],
    history: EndpointUses,
    others: OtherServers = NO_OTHERS,
) -> tuple[list[Candidate], list[Exclusion]]:
    """Return the winners, ordered by name, and the losers.

    A last resort that loses is not reported: it would have been removed anyway. Raises `NeedsFullDecision` if one of
    the `others` has the same endpoint.
    """
    if others.number and any(others.have_endpoint_of(each.server) for each in wanted):
        raise NeedsFullDecision
    if have_unique_endpoints([each.server for each in wanted]):
        return sorted(wanted, key=_name), []
    returning = {
        _endpoint(candidate.server)
        for candidate in wanted
        if candidate.hold is None
        and candidate.server.weight > 0
        and _rank_in_history(service, candidate.server, history) < NEVER_SERVED
    }

    def claim(candidate: Candidate) -> _Claim:
        server = candidate.server
        line = served.get(server.name)
        is_there = line is not None and line.endpoint == server.endpoint
        rank = _rank_in_history(service, server, history)
        # A server without traffic displaces none with traffic. The first server of an endpoint keeps it while it
        # drains, so that its address does not serve again under another name, unless an earlier server is back there.
        gives_way = server.weight == 0 and not (is_there and rank == 0 and _endpoint(server) not in returning)
        is_held = candidate.hold is not None
        return _Claim(candidate.is_last_resort, gives_way, is_held, rank, not is_there, server.name)

    owners: dict[tuple[Address, int], str] = {}
    winners: list[Candidate] = []
    losers: list[Exclusion] = []
    for candidate in sorted(wanted, key=claim):
        name = candidate.server.name
        owner = owners.setdefault(_endpoint(candidate.server), name)
        if owner == name:
            winners.append(candidate)
        elif not candidate.is_last_resort:
            losers.append(Exclusion.conflict(service, name, owner))
    return sorted(winners, key=_name), losers


def without_replaced(
    service: ServiceSettings, wanted: Iterable[Candidate], table: Table, ports: Ports
) -> tuple[list[Candidate], list[Exclusion]]:
    """Leave out the candidates whose address now belongs to a member that does not serve there."""
    kept: list[Candidate] = []
    losers: list[Exclusion] = []
    for candidate in wanted:
        server = candidate.server
        old = table.entries[member_of(server.name)]
        if old.record is not None and old.record.is_listed:
            kept.append(candidate)  # containers share their host's address, and no two get one port
            continue
        neighbours = (table.entries[name] for name in table.alive_at.get(server.address, ()) if name != old.name)
        successor = min((new.name for new in neighbours if replaces(new, old, service, server, ports)), default=None)
        if successor is None:
            kept.append(candidate)
        else:
            losers.append(Exclusion.conflict(service.name, server.name, successor))
    return kept, losers


def replaces(new: Entry, old: Entry, service: ServiceSettings, server: Server, ports: Ports) -> bool:
    """Return whether an alive member shows that the old member's application is no longer behind this server."""
    member = new.subject
    is_gone = old.status is not Status.ALIVE
    # Two agents cannot share a gossip port, so the later one proves what Serf takes seconds to find out.
    is_later = is_gone or new.since > old.since
    has_its_gossip_port = is_later and bool(new.record and old.record and new.record.port == old.record.port)
    if not isinstance(member, Member) or not (is_gone or has_its_gossip_port):
        return False
    its_services = ports.matching.services_of(member.tags)
    claimed_ports = {each.name: ports.servers_of(member, each).values() for each in its_services}
    if server.port in claimed_ports.get(service.name, ()):
        return False  # `one_per_endpoint` decides between the two
    has_its_port = any(server.port in each for each in claimed_ports.values())
    return (is_gone and has_its_port) or (has_its_gossip_port and service.name not in claimed_ports)


def have_unique_endpoints(servers: Collection[Server]) -> bool:
    return len(set(map(endpoint_of, servers))) == len(servers)


def _name(candidate: Candidate) -> str:
    return candidate.server.name


def _endpoint(server: Server) -> tuple[Address, int]:
    """Return the effective address and the port."""
    return effective_address(server.address), server.port


def _rank_in_history(service: str, server: Server, history: EndpointUses) -> int:
    """Return how many other members served at the server's endpoint before it did."""
    names = [use.name for use in history.get((service, server.address, server.port), ())]
    return names.index(server.name) if server.name in names else NEVER_SERVED


# --- min_servers -------------------------------------------------------------------------------------------------

# A last resort is a server that the other rules would remove: its hold has expired, or its member has left.
#
# - A server whose hold has expired stays while fewer than `min_servers` others are healthy. Healthy ones stay first,
#   then those whose members were alive last. A machine with a range stays whole, also if some ports are still held.
# - The server of a member that left keeps its traffic while it is healthy and no wanted server is. If the service has
#   no wanted member it is removed: an operator may shut a service down.
# - One query can drain many nodes, so the last server that a tag drains keeps its traffic while it is healthy and no
#   other server is. A tag that sets maintenance always takes effect. In this rule alone, a static server
#   counts too, unless it leads to the same endpoint. A machine with a range keeps all of its servers.
#
# Unknown health counts in favour of keeping: as failing for the other servers, as passing for the one in question.


@dataclass(frozen=True, slots=True)
class Minimum:
    service: str
    min_servers: int
    view: PolicyInput
    others: OtherServers = NO_OTHERS

    def without_unneeded_last_resorts(self, candidates: Sequence[Candidate]) -> list[Candidate]:
        """Return the candidates without the last resorts that the service can do without."""
        candidates = self._with_last_drained(candidates)
        needed = self._needed_last_resorts(candidates)
        return [each for each in candidates if not each.is_last_resort or each.server.name in needed]

    def _with_last_drained(self, candidates: Sequence[Candidate]) -> Sequence[Candidate]:
        """Return the candidates with one drained machine undrained, if no other server is healthy."""
        wanted = (each for each in candidates if not each.is_last_resort and self._takes_traffic(each))
        if self.min_servers == 0 or self.others.answering or any(self._is_healthy(each) for each in wanted):
            return candidates
        drained = [each for each in candidates if each.undrained and self._has_no_manual_state(each)]
        may_answer = (each for each in drained if not self._is_down(each))
        last = min(may_answer, key=lambda each: (not self._is_healthy(each), each.server.name), default=None)
        if last is None:
            return candidates
        machine = member_of(last.server.name)
        kept = {each.server.name: each.server for each in drained if member_of(each.server.name) == machine}
        if self._has_static_successor(kept.values()):
            return candidates
        return [each.undrained if each.server.name in kept and each.undrained else each for each in candidates]

    def _has_static_successor(self, servers: Iterable[Server]) -> bool:
        """Return whether a static server serves, at another endpoint than these servers."""
        static = self.view.serving_static.get(self.service, {}).values()
        drained = set(map(_endpoint, servers))
        return any(each is None or (effective_address(each[0]), each[1]) not in drained for each in static)

    def _needed_last_resorts(self, candidates: Sequence[Candidate]) -> set[str]:
        last_resorts = [each for each in candidates if each.is_last_resort and self._takes_traffic(each)]
        wanted = [each for each in candidates if not each.is_last_resort and self._takes_traffic(each)]
        answering = self.others.answering + sum(1 for each in wanted if self._is_healthy(each))
        expired = [each for each in last_resorts if each.why == OVERDUE]
        needed = self._needed_overdue(expired, wanted, answering)
        has_servers = self.others.take_traffic or wanted or needed
        has_healthy = answering or any(self._is_healthy(each) for each in needed)
        if self.min_servers > 0 and has_servers and not has_healthy:
            needed += [each for each in last_resorts if each.why == LEFT and not self._is_down(each)]
        return {each.server.name for each in needed}

    def _needed_overdue(
        self, expired: Sequence[Candidate], wanted: Iterable[Candidate], answering: int
    ) -> list[Candidate]:
        """Return the expired servers of the machines that the service needs.

        A held port does not count as a replacement for an expired port of its own machine.
        """
        # A dead server without a check would fail its share of the requests, so it stays only as the very last one.
        reachable = [each for each in expired if (self.service, each.server.name) not in self.view.unreachable]
        if answering or not all(map(self._is_down, reachable)):
            expired = reachable
        machines = {member_of(each.server.name) for each in expired}
        held = [each for each in wanted if each.hold and member_of(each.server.name) in machines]
        missing = max(0, self.min_servers - answering + sum(map(self._is_healthy, held)))
        best_first = sorted((*expired, *held), key=self._rank)
        needed = {member_of(each.server.name) for each in best_first[:missing]}
        return [each for each in expired if member_of(each.server.name) in needed]

    def _rank(self, candidate: Candidate) -> tuple[bool, float, str]:
        """Return a sort key: servers that are not down first, then those whose members were alive last."""
        held_since = candidate.hold.since if candidate.hold else 0.0
        return self._is_down(candidate), -held_since, candidate.server.name

    def _takes_traffic(self, candidate: Candidate) -> bool:
        return candidate.server.weight > 0 and self._has_no_manual_state(candidate)

    def _has_no_manual_state(self, candidate: Candidate) -> bool:
        return (self.service, candidate.server.name) not in self.view.manual_states

    def _is_healthy(self, candidate: Candidate) -> bool:
        return self._health(candidate) is True

    def _is_down(self, candidate: Candidate) -> bool:
        return self._health(candidate) is False

    def _health(self, candidate: Candidate) -> bool | None:
        key = self.service, candidate.server.name
        return False if key in self.view.unreachable else self.view.answering.get(key)


# --- all rules ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceDecision:
    """The servers of one service, ordered by name, with its holds and exclusions."""

    servers: tuple[Server, ...]
    held: tuple[Held, ...]
    exclusions: tuple[Exclusion, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """The input that all services share. `guarded` is true while the isolation guard is engaged."""

    table: Table
    view: PolicyInput
    limits: PolicySettings
    now: float
    ports: Ports
    guarded: bool
    trusts_checks: bool

    def apply(
        self, service: ServiceSettings, names: Iterable[str], others: OtherServers = NO_OTHERS
    ) -> ServiceDecision:
        """Decide about the servers with these names.

        `others` are the service's remaining servers, which stay as they are. Raises `NeedsFullDecision` if they cannot.
        """
        name = service.name
        view = self.view
        served = view.served.get(name, {})
        holding = HoldRules(name, view, self.limits, self.now, guarded=self.guarded, trusts_checks=self.trusts_checks)
        found = candidates(names, self.table.entries, service, holding, self.ports)

        wanted, replaced = without_replaced(service, found, self.table, self.ports)
        address_rules = AddressRules.of(name, view, self.limits, self.table)
        allowed, barred = split_barred(name, wanted, address_rules.check)

        last_resorts = [each for each in allowed if each.is_last_resort]
        regular = [each for each in allowed if not each.is_last_resort]
        undamped, damped = admitted(name, regular, served, view, others)
        unique, displaced = one_per_endpoint(name, [*undamped, *last_resorts], served, view.history, others)

        needed = self._minimum(service, others).without_unneeded_last_resorts(unique)
        maximum = Maximum(name, service.max_servers, self.table.entries, view, self.limits, self.now, others)
        winners, full = maximum.limited(needed)

        servers = (winner.server for winner in winners)
        if service.sticky == "cookie":  # HAProxy keeps sending the requests with its cookie to a server with weight 0
            servers = (_drain_as_maint(each) for each in servers)
        static_ids = view.template_servers.get(name, {}).values()
        reserved = frozenset(number for number in static_ids if number is not None)
        held = tuple(winner.hold for winner in winners if winner.hold is not None)
        numbered = with_ids(
            servers,
            served,
            reserved,
            others,
            on_ring=service.sticky == "source",
            in_order=name in view.filled_in_order,
            held={hold.name for hold in held},
        )
        return ServiceDecision(
            servers=tuple(_with_manual_states(name, numbered, view, self.table)),
            held=held,
            exclusions=(*replaced, *barred, *damped, *displaced, *full),
        )

    def _minimum(self, service: ServiceSettings, others: OtherServers) -> Minimum:
        """Return the rule of `min_servers`, for which healthy static servers and those of a canary count too."""
        answering = self.view.answering
        static = sum(answering.get((service.name, static_name(each)), False) for each in service.static_servers)
        min_servers, of_canary = self.minimum_of(service)
        if static or of_canary:
            others = replace(others, answering=others.answering + static + of_canary)
        return Minimum(service.name, min_servers, self.view, others)

    def minimum_of(self, service: ServiceSettings) -> tuple[int, int]:
        """Return a service's minimum, and how many servers of its canary count towards it.

        A canary that serves alone has the minimum of its main service.
        """
        other = self.ports.pairs.get(service.name)
        if other is None:
            return service.min_servers, 0
        if not service.canary_of:
            return service.min_servers, self._count_healthy(other, service.min_servers)
        serves_alone = not self._count_healthy(other, 1)
        return max(service.min_servers, other.min_servers if serves_alone else 0), 0

    def _count_healthy(self, service: ServiceSettings, enough: int) -> int:
        """Count up to `enough` healthy servers that keep their traffic: one query may drain both sides."""
        name = service.name
        view = self.view
        members = (each for each in view.served.get(name, {}) if self._wants_traffic(name, each))
        names = chain(map(static_name, service.static_servers), members)
        healthy = (each for each in names if view.answering.get((name, each)))
        return len(list(islice(healthy, enough)))

    def _wants_traffic(self, service: str, name: str) -> bool:
        """Return whether a served server's member is alive, and neither its tags nor a manual state take it out."""
        entry = self.table.entry_of(name)
        if entry is None or entry.status is not Status.ALIVE or not isinstance(entry.subject, Member):
            return False
        is_ready = entry.subject.tags_for(service).state is AdminState.READY
        has_weight = self.view.served[service][name].weight > 0
        return is_ready and has_weight and (service, name) not in self.view.manual_states


def _drain_as_maint(server: Server) -> Server:
    """Return the server in maintenance if its tag drains it."""
    is_drained = server.state is AdminState.DRAIN and not server.is_by_hand
    return replace(server, state=AdminState.MAINT) if is_drained else server


def _with_manual_states(service: str, servers: Iterable[Server], view: PolicyInput, table: Table) -> Iterator[Server]:
    """Apply the states that an operator set on HAProxy; a state from the tags takes precedence, but no node entry."""
    for server in servers:
        manual = view.manual_states.get((service, server.name))
        is_zeroed = manual is AdminState.DRAIN and (service, server.name) in view.zeroed
        if manual is not None and not server.weight and _is_out_by_entry(table.entry_of(server.name)):
            # A manual state needs a weight. The least one lets few requests through between its end and the next poll.
            yield replace(server, state=manual, weight=1, is_zeroed=is_zeroed)
            continue
        state = (manual or AdminState.READY) if server.weight else server.state
        is_same = server.state is state and server.is_zeroed is is_zeroed
        yield server if is_same else replace(server, state=state, is_zeroed=is_zeroed)


def _is_out_by_entry(entry: Entry | None) -> bool:
    return entry is not None and isinstance(entry.subject, Member) and OUT_BY_ENTRY in entry.subject.tags
