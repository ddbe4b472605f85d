"""The member table: the agent's member lists, accumulated over time. Also finds balancers and matching services in it.

- The agent's list decides which members exist. The table adds the time of each status, and remembers vanished members.
- A member that had left and vanishes was reaped, and is forgotten. Any other may have been lost by the agent, which
  lists only itself after a restart: it becomes `unseen` for as long as its server is configured, and a failed member
  keeps its `since`. A leaving or left member whose server is still configured keeps its status.
- Servers that HAProxy already runs when the daemon starts are inherited as `unseen`. The first list that has them makes
  them members, which is not reported as a change.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import IPv4Address
from operator import itemgetter
from typing import Generic, Protocol, TypeVar

from rosterd.escaping import shown_name
from rosterd.members.validation import NO_RULES, TaggedService, TagRules, parse_member, parse_status
from rosterd.model import (
    Address,
    Balancer,
    Balancers,
    Change,
    Entry,
    Member,
    MemberRecord,
    Quarantined,
    Status,
    Transition,
    member_of,
)
from rosterd.model.layered import changed_keys, with_changes

_ARRIVAL = {
    Status.ALIVE: Transition.JOINED,
    Status.LEAVING: Transition.LEAVING,
    Status.FAILED: Transition.FAILED,
}
"""The transition of a member that was never seen before. A new member that has already left is not reported."""

_LEFT_ITSELF = frozenset({Status.LEAVING, Status.LEFT})
"""Statuses that the member itself announces, so its absence afterwards is no loss."""

_DEPARTURE = {
    Status.LEAVING: Transition.LEAVING,
    Status.LEFT: Transition.LEFT,
    Status.FAILED: Transition.FAILED,
}


@dataclass(frozen=True)
class Table:
    """All known members by printable name, validated with `rules`. The agent's last list lacked the `unlisted`."""

    entries: Mapping[str, Entry]
    rules: TagRules = field(default=NO_RULES, compare=False, repr=False)
    unlisted: frozenset[str] = field(default=frozenset(), compare=False)

    def count(self, status: Status) -> int:
        return sum(1 for entry in self.entries.values() if entry.status is status)

    def entry_of(self, server: str) -> Entry | None:
        """Return the member that a server belongs to."""
        return self.entries.get(member_of(server))

    def members(self) -> Iterator[Member]:
        """Yield the valid, alive members."""
        alive = (entry.subject for entry in self.entries.values() if entry.status is Status.ALIVE)
        return (subject for subject in alive if isinstance(subject, Member))

    @cached_property
    def alive_at(self) -> Mapping[Address, tuple[str, ...]]:
        """The names of the valid, alive members at each address."""
        found: dict[Address, list[str]] = {}
        for entry in self.entries.values():
            if (address := alive_address(entry)) is not None:
                found.setdefault(address, []).append(entry.name)
        return {address: tuple(names) for address, names in found.items()}

    def with_entries(self, changed: Mapping[str, Entry], rules: TagRules | None = None) -> Table:
        """Return the table with these entries, at a cost that does not grow with the others."""
        places: dict[Address, tuple[str, ...]] = {}
        for name, entry in changed.items():
            before, after = alive_address(self.entries.get(name)), alive_address(entry)
            if before is not None:
                places[before] = tuple(each for each in places.get(before, self.alive_at[before]) if each != name)
            if after is not None:
                places[after] = (*places.get(after, self.alive_at.get(after, ())), name)
        table = replace(self, entries=with_changes(self.entries, changed), rules=rules or self.rules)
        kept = {address: names for address, names in places.items() if names}
        vars(table)["alive_at"] = with_changes(self.alive_at, kept, places.keys() - kept.keys())
        return table


def alive_address(entry: Entry | None) -> Address | None:
    """Return the address of a valid, alive member."""
    if entry is None or entry.status is not Status.ALIVE or not isinstance(entry.subject, Member):
        return None
    return entry.subject.address


EMPTY = Table({})


def changed_names(old: Table, new: Table) -> frozenset[str]:
    """Return the names of the members that differ between two tables, those that only one of them has included.

    `advance` keeps the entry of a member that has not changed.
    """
    return changed_keys(old.entries, new.entries)


def inherit(names: Iterable[str], now: float) -> Table:
    """Return the table of a daemon that has just started beside a HAProxy that already serves `names`."""
    entries = {name: Entry(name, Status.UNSEEN, now, None, None) for name in map(member_of, names)}
    return Table(entries, unlisted=frozenset(entries))


def advance(
    table: Table,
    records: Iterable[MemberRecord],
    now: float,
    *,
    served: Container[str],
    services: Iterable[TaggedService] = (),
) -> tuple[Table, tuple[Change, ...]]:
    """Return the table after one reply of the agent, and the changes from the old table, ordered by name.

    `served` are the members that have a server now: the table keeps them even if the reply does not list them.
    Members are parsed again if the `TagRules` of the `services` have changed for them.
    """
    rules = TagRules.of(services)
    is_same_validation = table.rules == rules
    entries: dict[str, Entry] = {}
    changes: list[Change] = []
    for record in records:
        name = shown_name(record.name)
        old = table.entries.get(name)
        is_alike = is_same_validation or rules.validate_alike(table.rules, record)
        following = _next_entry(name, old, record, now, rules, is_same_validation=is_alike)
        if following is not None:
            entries[name] = following
            changes.extend(_changes(old, following) if following is not old else ())
    unlisted = set()
    for name in table.entries.keys() - entries.keys():
        old = table.entries[name]
        if name in served:
            unlisted.add(name)
        if name in served and old.status in _LEFT_ITSELF:
            entries[name] = old  # policy keeps its server while no other answers; after that the table forgets it
            continue
        if name in served:
            entries[name] = _unseen(old, now)
        if old.status is not Status.UNSEEN:
            changes.append(_departure(old))
    changes.sort(key=lambda change: change.name)
    return Table(entries, rules, frozenset(unlisted)), tuple(changes)


def advance_some(
    table: Table, records: Iterable[MemberRecord], now: float, *, served: Container[str], rules: TagRules | None = None
) -> tuple[Table, tuple[Change, ...]] | None:
    """Return what `advance` would, given only the records that may have changed; None if it needs all of them.

    No member has vanished from the agent's list. The records include those that other `rules` parse differently.
    """
    rules = rules or table.rules
    is_same_validation = table.rules == rules
    if any(name not in served for name in table.unlisted):
        return None  # the table forgets them
    entries: dict[str, Entry] = {}
    changes: list[Change] = []
    for record in records:
        name = shown_name(record.name)
        old = table.entries.get(name)
        is_alike = is_same_validation or rules.validate_alike(table.rules, record)
        entry = _next_entry(name, old, record, now, rules, is_same_validation=is_alike)
        if entry is None or name in table.unlisted:
            return None
        if entry is not old:
            entries[name] = entry
            changes.extend(_changes(old, entry))
    changes.sort(key=lambda change: change.name)
    return (table.with_entries(entries, rules) if entries or not is_same_validation else table), tuple(changes)


def _next_entry(
    name: str,
    old: Entry | None,
    record: MemberRecord,
    now: float,
    rules: TagRules,
    *,
    is_same_validation: bool,
) -> Entry | None:
    """Return a member's entry after a reply that lists it; None if its status is none of Serf's."""
    is_same = is_same_validation and old is not None and (old.record is record or old.record == record)
    if old is not None and is_same and old.status is not Status.UNSEEN:
        return old
    status = parse_status(record.status)
    if status is None:
        return None
    since = old.since if old is not None and _clock_continues(old.status, status) else now
    known = old.subject if old is not None and is_same_validation and _parse_alike(old.record, record) else None
    return _with_unfit_since(Entry(name, status, since, record, known or parse_member(record, rules)), old, now)


def _parse_alike(old: MemberRecord | None, new: MemberRecord) -> bool:
    """Return whether two records parse to the same member: status and gossip port are no part of that."""
    return old is not None and (old.name, old.address, old.tags) == (new.name, new.address, new.tags)


def _with_unfit_since(new: Entry, old: Entry | None, now: float) -> Entry:
    if isinstance(new.subject, Member):
        return new
    began = old.unfit_since if old is not None else None
    return replace(new, unfit_since=now if began is None else began)


def _changes(old: Entry | None, new: Entry) -> list[Change]:
    found: list[Change] = []
    transition = _transition(old, new)
    if transition is not None:
        found.append(_change(transition, new, _endpoint(new.subject)))
    if isinstance(new.subject, Quarantined):
        if old is None or old.subject != new.subject:
            place = f"{new.subject.address}: " if new.subject.address else ""
            found.append(_change(Transition.QUARANTINED, new, place + new.subject.reason))
    elif transition is None and new.status is Status.LEFT:
        pass  # only the mark of a removed container changes after a leave
    elif transition is None and old is not None and old.subject not in (None, new.subject):
        found.append(_change(Transition.UPDATED, new, difference(old.subject, new.subject)))
    return found


def _transition(old: Entry | None, new: Entry) -> Transition | None:
    if old is None:
        return _ARRIVAL.get(new.status)
    if old.status is new.status:
        return None
    if new.status is Status.ALIVE:
        return None if old.subject is None else Transition.RETURNED  # HAProxy ran its server before it was listed
    return _DEPARTURE[new.status]


def _clock_continues(old: Status, new: Status) -> bool:
    """Return whether `since` stays: an agent that has just restarted may take a while to report `failed` again."""
    return old is new or (old is Status.UNSEEN and new is Status.FAILED)


def _departure(old: Entry) -> Change:
    if old.status is Status.ALIVE:
        return _change(Transition.UNSEEN, old, "")
    return _change(Transition.REAPED, old, f"was {old.status.value}")


def _unseen(old: Entry, now: float) -> Entry:
    if old.status is Status.UNSEEN:
        return old
    since = now if old.status is Status.ALIVE else old.since
    return replace(old, status=Status.UNSEEN, since=since)


def _change(transition: Transition, entry: Entry, detail: str) -> Change:
    return Change(transition, entry.name, entry.node, detail)


def _endpoint(subject: Member | Quarantined | None) -> str:
    if not isinstance(subject, Member):
        return ""
    if subject.port is not None and subject.port_count is not None:
        return f"{subject.address} ports {subject.port}-{subject.port + subject.port_count - 1}"
    return str(subject.address) if subject.port is None else f"{subject.address} port {subject.port}"


def difference(old: Member | Quarantined | None, new: Member | Quarantined | None) -> str:
    """Return the fields in which two forms of a member differ, as in `tag weight 100 to 10, tag state set to drain`."""
    if not isinstance(new, Member):
        return ""
    if not isinstance(old, Member):
        return "parses again"
    words = [] if old.address == new.address else [f"address {old.address} to {new.address}"]
    for key in sorted(old.tags.keys() | new.tags.keys()):
        before, after = old.tags.get(key), new.tags.get(key)
        if before != after:
            words.append(f"tag {key} {_from_to(before, after)}")
    return ", ".join(words)


def _from_to(before: str | None, after: str | None) -> str:
    if before is None:
        return f"set to {after}"
    return f"removed (was {before})" if after is None else f"{before} to {after}"


# --- balancers ---------------------------------------------------------------------------------------------------

ROLE = "balancer"

UNKNOWN = Balancers(Balancer("localhost", IPv4Address("127.0.0.1")), ())
"""The balancers before the agent has named this one."""


def balancers_of(table: Table, own: Address | None) -> Balancers:
    """Return the members tagged `role=balancer`, for templates that name them, such as in a `peers` section.

    `own` is the local agent's address, if known. A failed balancer stays, since it usually comes back; one that left
    goes. Of several members with one node name, an alive one counts, and then the newest.
    """
    members = [
        (entry.status is Status.ALIVE, entry.since, entry.name, Balancer(entry.node, entry.subject.address))
        for entry in table.entries.values()
        if isinstance(entry.subject, Member)
        and entry.subject.role == ROLE
        and entry.status not in (Status.LEAVING, Status.LEFT)
    ]
    found = {balancer.name: balancer for *_, balancer in sorted(members, key=lambda member: member[:3])}
    this = next((each for each in found.values() if each.address == own), UNKNOWN.this)
    return Balancers(this, tuple(each for _, each in sorted(found.items()) if each is not this))


def lost_balancers(records: Iterable[MemberRecord]) -> list[MemberRecord]:
    """Return the balancers whose agent has failed, and has not restarted under another name.

    Their HAProxy may still serve, with the servers that it had.
    """
    balancers = [record for record in records if record.tags.get(b"role") == ROLE.encode()]
    alive = [record for record in balancers if record.status == b"alive"]
    nodes, endpoints = {_node(each) for each in alive}, {(each.address, each.port) for each in alive}
    failed = (record for record in balancers if record.status == b"failed")
    lost = (each for each in failed if _node(each) not in nodes and (each.address, each.port) not in endpoints)
    return list({_node(each): each for each in lost}.values())


def _node(record: MemberRecord) -> bytes:
    return record.tags.get(b"node") or record.name


# --- matching services -------------------------------------------------------------------------------------------


class _Matched(Protocol):
    @property
    def match(self) -> Mapping[str, str]:
        """The tags that a member must have to serve; with none, no member serves."""

    def matches(self, tags: Mapping[str, str]) -> bool:
        """Return whether a member with these tags serves in the service."""


S = TypeVar("S", bound=_Matched)


class Matching(Generic[S]):
    """Finds the services that match a member's tags.

    Each service is indexed by its rarest tag, so a member is compared with a few services even among a thousand.
    """

    def __init__(self, services: Iterable[S]) -> None:
        self.services = tuple(services)
        self._by_tag: dict[tuple[str, str], list[tuple[int, S]]] = {}
        sharing = Counter(tag for service in self.services for tag in service.match.items())
        for number, service in enumerate(self.services):
            if rarest := min(service.match.items(), key=sharing.__getitem__, default=None):
                self._by_tag.setdefault(rarest, []).append((number, service))

    def services_of(self, tags: Mapping[str, str]) -> tuple[S, ...]:
        """Return the services in which a member with these tags serves, in their order."""
        by_tag = self._by_tag
        if by_tag.keys().isdisjoint(tags.items()):
            return ()
        found = [each for tag in tags.items() if tag in by_tag for each in by_tag[tag] if each[1].matches(tags)]
        if len(found) > 1:
            found.sort(key=itemgetter(0))
        return tuple(service for _, service in found)
