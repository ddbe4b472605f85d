"""The machines that failed without leaving, which a balancer remembers after Serf has forgotten them. No I/O.

- A machine is missing until a member is alive at its gossip endpoint or under its name, or an operator gives it up.
- With a gossip key the balancer dials it, with back-off. Without a key its address may be in another cluster by now.
- A silent machine may have been scrapped, so the status names it for a limited time. It does not name a machine that
  was replaced: one whose role has as many members again as before.

Times are Unix time, since they are stored.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final, NamedTuple

from rosterd.members.table import BALANCER_ROLE
from rosterd.members.validation import parse_member
from rosterd.model import Endpoint, Member, MemberRecord, Snapshot
from rosterd.model.member import MissingNode
from rosterd_node.hosts.listing import HOST
from rosterd_node.shared.tags import REGISTRAR

DAY_S: Final = 86_400.0
REMEMBERED_S: Final = 400 * DAY_S
SHOWN_AFTER_S: Final = 50.0
"""How long a machine is missing before the status names it. A restart, or a replacement, is usually faster.

It is two searches less than the default `policy.hold_s`, or the status would be healthy between the two problems.
"""
SHOWN_S: Final = 7 * DAY_S

MAX_REMEMBERED: Final = 64
"""Bounds the dialling. It suffices to reach one machine: the join brings back all that it gossips with."""

FIRST_PAUSE_S: Final = 5.0
LONGEST_PAUSE_S: Final = 20.0
LONGEST_PAUSE_AFTER_REFUSAL_S: Final = 600.0
"""A refused join is an error in the other agent's log. That agent dials by itself once it has the right key."""
MIN_REFUSALS: Final = 3
"""Refusals in a row before the status reports them: a link that has only just returned may fail a join too."""

_IPV4_MAPPED_PREFIX: Final = bytes(10) + b"\xff\xff"
"""Serf sends an IPv4 address with this prefix or without it."""


class DialResult(Enum):
    SILENT = "silent"
    REFUSED = "refused"
    """Its gossip port takes connections, but the join fails."""
    JOINED = "joined"


@dataclass(frozen=True, slots=True)
class Machine:
    """A missing machine. The names of the fields are the keys of the stored file."""

    node: str
    member: str
    """Its last name in Serf."""
    role: str
    endpoint: Endpoint
    since: float
    role_size: int
    """The number of members that its role had. Once as many are alive again, the machine is replaced."""
    is_replaced: bool = False
    """Stays true, so that a later scale-in does not bring the machine back into the status."""
    is_given_up: bool = False
    """An operator ran `rosterd forget`. The machine is kept while Serf lists it, or a restart would add it again."""
    refused_since: float | None = None

    def is_shown(self, now: float) -> bool:
        """Return whether the status names the machine."""
        if self.is_replaced or self.is_given_up:
            return False
        return self.refused_since is not None or SHOWN_AFTER_S <= now - self.since < SHOWN_S


class _Attempts(NamedTuple):
    result: DialResult
    in_a_row: int
    next_at: float


class MissingMachines:
    """Keeps the missing machines up to date, and schedules their dialling."""

    def __init__(self, stored: Iterable[Machine] = (), restarted: frozenset[str] = frozenset()) -> None:
        self.machines = {machine.endpoint: machine for machine in stored}
        self.restarted = restarted
        """The last result of `restarted_members`. A key rotation does not wait for these members."""
        self._snapshot: Snapshot | None = None
        self._attempts: dict[Endpoint, _Attempts] = {}

    def update_from(self, snapshot: Snapshot, now: float) -> None:
        """Add the machines that have failed, and drop those that are back."""
        previous = self._snapshot
        self._snapshot = snapshot
        self._drop_expired(now)
        if snapshot is previous:
            return
        self.restarted = restarted_members(snapshot.records, self.restarted)
        failures = _new_failures(previous, snapshot)
        if not failures and not self.machines:
            return
        alive = _AliveMembers(snapshot.records)
        self._drop_found(snapshot, alive)
        self._add(failures, alive, now)
        self._mark_replaced(alive)
        self._drop_excess()

    def _drop_expired(self, now: float) -> None:
        self.machines = {endpoint: each for endpoint, each in self.machines.items() if now < each.since + REMEMBERED_S}

    def _drop_found(self, snapshot: Snapshot, alive: _AliveMembers) -> None:
        """Drop the machines that are back or have left, and those given up that Serf no longer lists."""
        statuses = {record.name: record.status for record in snapshot.records}
        for machine in list(self.machines.values()):
            status = statuses.get(machine.member.encode())
            if alive.has(machine) or status == b"left" or (machine.is_given_up and status is None):
                del self.machines[machine.endpoint]

    def _add(self, failures: Iterable[MemberRecord], alive: _AliveMembers, now: float) -> None:
        added: dict[Endpoint, Machine] = {}
        for record in failures:
            machine = _machine_of(record, now)
            if machine is None or alive.has(machine):
                continue
            known = self.machines.get(machine.endpoint)
            if known is None or known.member != machine.member:
                added[machine.endpoint] = machine
        # The other missing machines count too. Else, with two of them down, the return of one would replace the other.
        all_missing = (self.machines | added).values()
        awaited_by_role = Counter(each.role for each in all_missing if not (each.is_replaced or each.is_given_up))
        for endpoint, machine in added.items():
            role_size = alive.count(machine.role) + awaited_by_role[machine.role]
            self.machines[endpoint] = replace(machine, role_size=role_size)

    def _mark_replaced(self, alive: _AliveMembers) -> None:
        for machine in self.machines.values():
            if alive.count(machine.role) >= machine.role_size:
                self.machines[machine.endpoint] = replace(machine, is_replaced=True)

    def _drop_excess(self) -> None:
        """Keep at most `MAX_REMEMBERED` machines, and the attempts of those alone."""
        kept = sorted(self.machines.values(), key=_rank)[:MAX_REMEMBERED]
        self.machines = {machine.endpoint: machine for machine in kept}
        self._attempts = {endpoint: each for endpoint, each in self._attempts.items() if endpoint in self.machines}

    def due(self, now: float) -> list[Machine]:
        """Return the machines to dial now."""
        if self._snapshot is None or not self._snapshot.encrypted:
            return []
        return [each for each in self.machines.values() if not each.is_given_up and self._is_due(each, now)]

    def _is_due(self, machine: Machine, now: float) -> bool:
        attempts = self._attempts.get(machine.endpoint)
        if attempts is None:
            return True
        was_clock_set_back = attempts.next_at > now + LONGEST_PAUSE_AFTER_REFUSAL_S
        return now >= attempts.next_at or was_clock_set_back

    def record_dial(self, endpoint: Endpoint, result: DialResult, now: float) -> None:
        """Schedule the next attempt, and keep track of whether the machine refuses joins."""
        machine = self.machines.get(endpoint)
        if machine is None:  # it was dropped during the attempt
            return
        last = self._attempts.get(endpoint)
        in_a_row = last.in_a_row + 1 if last is not None and last.result is result else 1
        self._attempts[endpoint] = _Attempts(result, in_a_row, next_at=now + _pause_s(result, in_a_row))
        if result is not DialResult.REFUSED:
            self.machines[endpoint] = replace(machine, refused_since=None)
        elif in_a_row >= MIN_REFUSALS and machine.refused_since is None:
            self.machines[endpoint] = replace(machine, refused_since=now)

    def give_up(self, name: str) -> bool:
        """Stop dialling and showing the machines of this name, and return whether there is one."""
        named = [each for each in self.machines.values() if name in (each.node, each.member)]
        for machine in named:
            self.machines[machine.endpoint] = replace(machine, is_given_up=True)
        return bool(named)

    def shown(self, now: float, warning_s: float) -> tuple[MissingNode, ...]:
        """Return the machines for the status. A silent one is a warning for `warning_s`, and then only a note."""
        # A Docker host with a balancer has two agents of one name. It is shown once, as refusing if either agent does.
        refusing_last = sorted(self.machines.values(), key=lambda each: each.refused_since is not None)
        found: dict[str, MissingNode] = {}
        for machine in refusing_last:
            if not machine.is_shown(now):
                continue
            if machine.refused_since is not None:
                is_warning = now < machine.refused_since + SHOWN_S
            else:
                is_warning = now - machine.since < warning_s
            address, _port = machine.endpoint
            found[machine.node] = MissingNode(
                node=machine.node,
                address=address,
                since=machine.since,
                refuses=machine.refused_since is not None,
                is_warning=is_warning,
            )
        return tuple(found[node] for node in sorted(found))


def _pause_s(result: DialResult, in_a_row: int) -> float:
    """Return the back-off after the same result has occurred `in_a_row` times."""
    longest_s = LONGEST_PAUSE_AFTER_REFUSAL_S if result is DialResult.REFUSED else LONGEST_PAUSE_S
    doublings = min(in_a_row - 1, 10)
    return min(longest_s, FIRST_PAUSE_S * 2.0**doublings)


def still_missing(stored: Iterable[Machine], records: Iterable[MemberRecord], now: float) -> list[Machine]:
    """Return the stored machines that the status names, without those that are alive among these members."""
    alive = _AliveMembers(records)
    return [machine for machine in stored if machine.is_shown(now) and not alive.has(machine)]


def restarted_members(records: Collection[MemberRecord], known: Collection[str]) -> frozenset[str]:
    """Return the failed members whose node has run a later agent at their endpoint; `known` is the last result.

    Once that agent has left, Serf's list does not show which of the two came first. A member with the exact name of
    its node is left out, since it may return and fail again while the daemon is stopped.
    """
    failed = [each for each in records if each.status == b"failed" and each.name != _node_of(each)]
    if not failed:
        return frozenset()
    # A cheap filter first, for thousands of alive members. Both forms of an IPv4 address end with the same four bytes.
    address_ends = {each.address[-4:] for each in failed}
    candidates = (each for each in records if each.address[-4:] in address_ends)
    alive = {_node_and_endpoint(each) for each in candidates if each.status == b"alive" and not each.is_listed}
    by_name = {each.name.decode(errors="replace"): _node_and_endpoint(each) for each in failed if not each.is_listed}
    return frozenset(name for name, node_and_endpoint in by_name.items() if name in known or node_and_endpoint in alive)


def _node_and_endpoint(record: MemberRecord) -> tuple[bytes, bytes, int]:
    return _node_of(record), record.address.removeprefix(_IPV4_MAPPED_PREFIX), record.port


class _AliveMembers:
    """Serf's alive members, indexed by their raw values: parsing ten thousand members would take too long."""

    def __init__(self, records: Iterable[MemberRecord]) -> None:
        agents = [record for record in records if record.status == b"alive" and not record.is_listed]
        self._count_by_role = Counter(record.tags.get(b"role", b"") for record in agents)
        self._nodes_and_roles = {(_node_of(record), record.tags.get(b"role", b"")) for record in agents}
        self._endpoints = {(record.address.removeprefix(_IPV4_MAPPED_PREFIX), record.port) for record in agents}

    def count(self, role: str) -> int:
        return self._count_by_role[role.encode()]

    def has(self, machine: Machine) -> bool:
        """Return whether one of them has the machine's endpoint, or its name and role."""
        address, port = machine.endpoint
        has_name = (machine.node.encode(), machine.role.encode()) in self._nodes_and_roles
        return has_name or (address.packed, port) in self._endpoints


def _new_failures(previous: Snapshot | None, snapshot: Snapshot) -> list[MemberRecord]:
    """Return the members that have failed since `previous`, without sidecars and the agents of this machine."""
    failed = [record for record in snapshot.records if record.status == b"failed" and not record.is_listed]
    if not failed:
        return []
    own_addresses = {record.address for record in snapshot.records if record.name == snapshot.agent}
    previous_statuses = {record.name: record.status for record in previous.records} if previous else {}
    left_nodes = {_node_of(record) for record in snapshot.records if record.status == b"left"}
    failures = []
    for record in failed:
        is_sidecar = REGISTRAR.encode() in record.tags
        previous_status = previous_statuses.get(record.name)
        if is_sidecar or record.address in own_addresses or previous_status == b"failed":
            continue
        if previous_status is None and _node_of(record) in left_nodes:
            # This daemon did not see the failure. The machine may have returned under a new name since, and then left.
            continue
        failures.append(record)
    return failures


def _node_of(record: MemberRecord) -> bytes:
    """Return the name of a member's machine: its Docker host, its tag `node`, or else its Serf name."""
    return record.tags.get(HOST.encode()) or record.tags.get(b"node") or record.name


def _machine_of(record: MemberRecord, now: float) -> Machine | None:
    """Return the machine of a member; None if the member is not valid."""
    member = parse_member(record)
    if not isinstance(member, Member):
        return None
    node = _node_of(record).decode(errors="replace")
    role = record.tags.get(b"role", b"").decode(errors="replace")
    return Machine(node, member.name, role, (member.address, record.port), since=now, role_size=0)


def _rank(machine: Machine) -> tuple[bool, bool, float]:
    """Return a sort key: first the machines that are still awaited, among them balancers, and then the newest."""
    return machine.is_replaced or machine.is_given_up, machine.role != BALANCER_ROLE, -machine.since
