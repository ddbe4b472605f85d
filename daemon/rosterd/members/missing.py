"""The machines that failed without leaving, which a balancer remembers after Serf has forgotten them. No I/O.

- A machine is missing until a member is alive at its gossip endpoint or under its name, or an operator gives it up.
- With a gossip key the balancer dials it, with back-off. Without a key its address may be in another cluster by now.
- A silent machine may have been scrapped, so the status names it for a limited time. It does not name a machine that
  was replaced: one whose role has as many members again as before.

Times are Unix time, since they are stored.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final, NamedTuple

from rosterd.members.table import ROLE
from rosterd.members.validation import parse_member
from rosterd.model import Endpoint, Member, MemberRecord, Snapshot
from rosterd.model.member import MissingNode
from rosterd_node.hosts.listing import HOST
from rosterd_node.shared.tags import REGISTRAR

DAY_S: Final = 86_400.0
REMEMBERED_S: Final = 400 * DAY_S
SHOWN_AFTER_S: Final = 60.0
"""A restart, or a replacement, is usually faster."""
SHOWN_S: Final = 7 * DAY_S

MAX_REMEMBERED: Final = 64
"""This bounds the dialling. One machine that answers brings back all that are with it."""

FIRST_PAUSE_S: Final = 5.0
LONGEST_PAUSE_S: Final = 20.0
LONGEST_PAUSE_AFTER_REFUSAL_S: Final = 600.0
"""A refused join is an error in the other agent's log. That agent dials by itself once it has the right key."""
MIN_REFUSALS: Final = 3
"""A link that has only just returned may fail a join too."""


class Dialled(Enum):
    """The result of dialling a machine."""

    SILENT = "silent"
    REFUSED = "refused"
    """Its gossip port takes connections, but the join fails."""
    JOINED = "joined"


@dataclass(frozen=True, slots=True)
class Machine:
    """A missing machine. `member` is its last name in Serf, and `role_size` the number of members that its role had."""

    node: str
    member: str
    role: str
    endpoint: Endpoint
    since: float
    role_size: int
    is_replaced: bool = False
    is_given_up: bool = False
    refused_since: float | None = None

    def is_shown(self, now: float) -> bool:
        """Return whether the status names the machine."""
        if self.is_replaced or self.is_given_up:
            return False
        return self.refused_since is not None or SHOWN_AFTER_S <= now - self.since < SHOWN_S


class _Attempts(NamedTuple):
    result: Dialled
    in_a_row: int
    next_at: float


class MissingMachines:
    """`machines` has the missing machines by their gossip endpoints, and `restarted` the `restarted_members`."""

    def __init__(self, stored: Iterable[Machine] = (), restarted: frozenset[str] = frozenset()) -> None:
        self.restarted = restarted
        self.machines = {machine.endpoint: machine for machine in stored}
        self._snapshot: Snapshot | None = None
        self._attempts: dict[Endpoint, _Attempts] = {}

    def see(self, snapshot: Snapshot, now: float) -> None:
        """Take the agent's present members."""
        before, self._snapshot = self._snapshot, snapshot
        self.machines = {key: each for key, each in self.machines.items() if now < each.since + REMEMBERED_S}
        if snapshot is before:
            return
        self.restarted = restarted_members(snapshot.records, self.restarted)
        failures = _new_failures(before, snapshot)
        if not failures and not self.machines:
            return
        alive = _Members(record for record in snapshot.records if record.status == b"alive")
        self._drop_found(snapshot, alive)
        self._add(failures, alive, now)
        for machine in self.machines.values():
            if alive.roles[machine.role.encode()] >= machine.role_size:
                self.machines[machine.endpoint] = replace(machine, is_replaced=True)
        self.machines = {each.endpoint: each for each in sorted(self.machines.values(), key=_rank)[:MAX_REMEMBERED]}
        self._attempts = {key: each for key, each in self._attempts.items() if key in self.machines}

    def _drop_found(self, snapshot: Snapshot, alive: _Members) -> None:
        """Drop the machines that are back or have left, and those given up that Serf no longer lists."""
        statuses = {record.name: record.status for record in snapshot.records}
        for machine in list(self.machines.values()):
            status = statuses.get(machine.member.encode())
            if alive.has(machine) or status == b"left" or (machine.is_given_up and status is None):
                del self.machines[machine.endpoint]

    def _add(self, failures: Iterable[MemberRecord], alive: _Members, now: float) -> None:
        added: dict[Endpoint, Machine] = {}
        for record in failures:
            machine = _machine_of(record, now)
            if machine is None or alive.has(machine):
                continue
            known = self.machines.get(machine.endpoint)
            if known is None or known.member != machine.member:
                added[machine.endpoint] = machine
        everyone = (self.machines | added).values()
        expected = Counter(each.role for each in everyone if not (each.is_replaced or each.is_given_up))
        for endpoint, machine in added.items():
            role_size = alive.roles[machine.role.encode()] + expected[machine.role]
            self.machines[endpoint] = replace(machine, role_size=role_size)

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

    def note(self, endpoint: Endpoint, result: Dialled, now: float) -> None:
        """Take the result of dialling a machine."""
        machine, last = self.machines.get(endpoint), self._attempts.get(endpoint)
        if machine is None:
            return
        in_a_row = last.in_a_row + 1 if last is not None and last.result is result else 1
        longest_s = LONGEST_PAUSE_AFTER_REFUSAL_S if result is Dialled.REFUSED else LONGEST_PAUSE_S
        pause_s = min(longest_s, FIRST_PAUSE_S * 2 ** min(in_a_row - 1, 10))
        self._attempts[endpoint] = _Attempts(result, in_a_row, now + pause_s)
        if result is not Dialled.REFUSED:
            self.machines[endpoint] = replace(machine, refused_since=None)
        elif in_a_row >= MIN_REFUSALS and machine.refused_since is None:
            self.machines[endpoint] = replace(machine, refused_since=now)

    def give_up(self, name: str) -> bool:
        """Stop dialling and showing the machines of this name, and return whether there is one."""
        meant = [each for each in self.machines.values() if name in (each.node, each.member)]
        for machine in meant:
            self.machines[machine.endpoint] = replace(machine, is_given_up=True)
        return bool(meant)

    def shown(self, now: float, warning_s: float) -> tuple[MissingNode, ...]:
        """Return the machines for the status. A silent one is a warning for `warning_s`, and then only a note."""
        found: dict[str, MissingNode] = {}
        # A Docker host with a balancer has two agents of one name.
        for machine in sorted(self.machines.values(), key=lambda each: each.refused_since is not None):
            if not machine.is_shown(now):
                continue
            if machine.refused_since is not None:
                is_warning = now < machine.refused_since + SHOWN_S
            else:
                is_warning = now - machine.since < warning_s
            found[machine.node] = MissingNode(
                node=machine.node,
                address=machine.endpoint[0],
                since=machine.since,
                refuses=machine.refused_since is not None,
                is_warning=is_warning,
            )
        return tuple(found[node] for node in sorted(found))


def still_missing(stored: Iterable[Machine], records: Iterable[MemberRecord], now: float) -> list[Machine]:
    """Return the stored machines that the status names, without those that are alive among these members."""
    alive = _Members(record for record in records if record.status == b"alive")
    return [machine for machine in stored if machine.is_shown(now) and not alive.has(machine)]


def restarted_members(records: Collection[MemberRecord], known: Collection[str]) -> frozenset[str]:
    """Return the failed members whose node has run a later agent at their endpoint; `known` is the last result.

    Once that agent has left, Serf's list does not show which of the two came first. A member with the exact name of
    its node is left out, since it may return and fail again while the daemon is stopped.
    """
    failed = [each for each in records if each.status == b"failed" and each.name != _node_of(each)]
    if not failed:
        return frozenset()
    addresses = {each.address[-4:] for each in failed}  # IPv4 has two forms
    nearby = (each for each in records if each.address[-4:] in addresses)
    alive = {_place_of(each) for each in nearby if each.status == b"alive" and not each.is_listed}
    places = {each.name.decode(errors="replace"): _place_of(each) for each in failed if not each.is_listed}
    return frozenset(name for name, place in places.items() if name in known or place in alive)


def _place_of(record: MemberRecord) -> tuple[bytes, bytes, int]:
    return _node_of(record), record.address.removeprefix(_MAPPED), record.port


class _Members:
    """Some members of Serf, indexed by their raw values: parsing ten thousand members would take too long."""

    def __init__(self, records: Iterable[MemberRecord]) -> None:
        agents = [record for record in records if not record.is_listed]
        self.roles = Counter(record.tags.get(b"role", b"") for record in agents)
        self._names = {(_node_of(record), record.tags.get(b"role", b"")) for record in agents}
        self._endpoints = {(record.address.removeprefix(_MAPPED), record.port) for record in agents}

    def has(self, machine: Machine) -> bool:
        """Return whether one of them has the machine's endpoint, or its name and role."""
        address, port = machine.endpoint
        has_name = (machine.node.encode(), machine.role.encode()) in self._names
        return has_name or (address.packed, port) in self._endpoints


_MAPPED: Final = bytes(10) + b"\xff\xff"
"""The prefix of an IPv4-mapped IPv6 address."""


def _new_failures(before: Snapshot | None, snapshot: Snapshot) -> list[MemberRecord]:
    """Return the members that have failed since `before`, without sidecars and the agents of this machine."""
    failed = [record for record in snapshot.records if record.status == b"failed" and not record.is_listed]
    if not failed:
        return []
    own = {record.address for record in snapshot.records if record.name == snapshot.agent}
    failed = [record for record in failed if record.address not in own and REGISTRAR.encode() not in record.tags]
    known: Mapping[bytes, bytes] = {record.name: record.status for record in before.records} if before else {}
    # Of a failure that this daemon has not seen happen, the machine may have returned and left since.
    left = {_node_of(record) for record in snapshot.records if record.status == b"left"}
    return [
        record
        for record in failed
        if known.get(record.name) != b"failed" and (record.name in known or _node_of(record) not in left)
    ]


def _node_of(record: MemberRecord) -> bytes:
    return record.tags.get(HOST.encode()) or record.tags.get(b"node") or record.name


def _machine_of(record: MemberRecord, now: float) -> Machine | None:
    """Return the machine of a member; None if the member is not valid."""
    member = parse_member(record)
    if not isinstance(member, Member):
        return None
    node, role = _node_of(record).decode(errors="replace"), record.tags.get(b"role", b"").decode(errors="replace")
    return Machine(node, member.name, role, (member.address, record.port), since=now, role_size=0)


def _rank(machine: Machine) -> tuple[bool, bool, float]:
    """Sort the machines that are most worth remembering first."""
    return machine.is_replaced or machine.is_given_up, machine.role != ROLE, -machine.since
