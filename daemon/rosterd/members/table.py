"""The member table: the agent's member lists, accumulated over time. Also finds balancers and matching services in it.

- The agent's list decides which members exist. The table adds the time of each status, and remembers vanished members.
- A member that had left and vanishes was reaped, and is forgotten. Any other may have been lost by the agent, which
  lists only itself after a restart: it becomes `unseen` for as long as its server is configured, and a failed member
  keeps its `since`. A leaving or left member whose server is still configured keeps its status.
- Servers that HAProxy already runs when the daemon starts are inherited as `unseen`. The first list that has them makes
  them members, which is not reported as a change.
"""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import IPv4Address
from operator import itemgetter
from typing import Protocol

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
}
"""The transition of a member that was never seen before.

One that has already left or failed is not reported: Serf lists it for a day, so each start would report it again.
"""

_LEFT_ITSELF = frozenset({Status.LEAVING, Status.LEFT})
"""Statuses that the member itself announces, so its absence afterwards is no loss."""

_DEPARTURE = {
    Status.LEAVING: Transition.LEAVING,
    Status.LEFT: Transition.LEFT,
    Status.FAILED: Transition.FAILED,
}


@dataclass(frozen=True)
class Table:
    """All known members by printable name."""

    entries: Mapping[str, Entry]
    rules: TagRules = field(default=NO_RULES, compare=False, repr=False)
    """What the members were validated with. After an edit of the services, some have to be validated again."""
    unlisted: frozenset[str] = field(default=frozenset(), compare=False)
    """The members that the agent's last list lacked. They are kept only while their servers are configured."""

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
        table = replace(self, entries=with_changes(self.entries, changed), rules=rules or self.rules)
        # Fill the cached property, which would otherwise visit all members after each change.
        vars(table)["alive_at"] = self._alive_at_with(changed)
        return table

    def _alive_at_with(self, changed: Mapping[str, Entry]) -> Mapping[Address, tuple[str, ...]]:
        """Return what `alive_at` is once these entries have changed."""
        names_at: dict[Address, tuple[str, ...]] = {}
        for name, entry in changed.items():
            old_address = alive_address(self.entries.get(name))
            if old_address is not None:
                names = names_at.get(old_address, self.alive_at[old_address])
                names_at[old_address] = tuple(each for each in names if each != name)
            new_address = alive_address(entry)
            if new_address is not None:
                names = names_at.get(new_address, self.alive_at.get(new_address, ()))
                names_at[new_address] = (*names, name)
        occupied = {address: names for address, names in names_at.items() if names}
        vacated = names_at.keys() - occupied.keys()
        return with_changes(self.alive_at, occupied, vacated)


def alive_address(entry: Entry | None) -> Address | None:
    """Return the address of a valid, alive member."""
    if entry is None or entry.status is not Status.ALIVE or not isinstance(entry.subject, Member):
        return None
    return entry.subject.address


EMPTY = Table({})


def changed_names(old: Table, new: Table) -> frozenset[str]:
    """Return the names of the members that were added, removed or changed between two tables.

    Entries are compared by identity: `advance` keeps the entry of a member that has not changed.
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
    has_same_rules = table.rules == rules
    entries: dict[str, Entry] = {}
    changes: list[Change] = []
    for record in records:
        name = shown_name(record.name)
        old = table.entries.get(name)
        is_same_validation = has_same_rules or rules.validate_alike(table.rules, record)
        entry = _next_entry(name, old, record, now, rules, is_same_validation=is_same_validation)
        if entry is None:
            continue
        entries[name] = entry
        if entry is not old:
            changes.extend(_changes(old, entry))
    unlisted = set()
    vanished = table.entries.keys() - entries.keys()
    for name in vanished:
        old = table.entries[name]
        if name in served:
            unlisted.add(name)
            if old.status in _LEFT_ITSELF:
                entries[name] = old  # the policy keeps its server while no other one answers
                continue
            entries[name] = _unseen(old, now)
        if old.status is not Status.UNSEEN:
            changes.append(_disappearance(old))
    changes.sort(key=lambda change: change.name)
    return Table(entries, rules, frozenset(unlisted)), tuple(changes)


def advance_incrementally(
    table: Table, records: Iterable[MemberRecord], now: float, *, served: Container[str], rules: TagRules | None = None
) -> tuple[Table, tuple[Change, ...]] | None:
    """Return what `advance` would, given only the records that may have changed; None if it needs all of them.

    The caller ensures that no member has vanished from the agent's list, and that `records` include those which new
    `rules` parse differently.
    """
    rules = rules or table.rules
    has_same_rules = table.rules == rules
    if any(name not in served for name in table.unlisted):
        return None  # an unlisted member has lost its server, and only `advance` removes entries
    changed: dict[str, Entry] = {}
    changes: list[Change] = []
    for record in records:
        name = shown_name(record.name)
        old = table.entries.get(name)
        is_same_validation = has_same_rules or rules.validate_alike(table.rules, record)
        entry = _next_entry(name, old, record, now, rules, is_same_validation=is_same_validation)
        if entry is None or name in table.unlisted:
            return None  # only `advance` removes entries, and updates `unlisted`
        if entry is not old:
            changed[name] = entry
            changes.extend(_changes(old, entry))
    changes.sort(key=lambda change: change.name)
    if changed or not has_same_rules:
        table = table.with_entries(changed, rules)
    return table, tuple(changes)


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
    since = old.since if old is not None and _keeps_since(old.status, status) else now
    # When thousands of members fail at once, parsing them again would take a fourth of the decision's time.
    parsed = old.subject if old is not None and is_same_validation and _parse_alike(old.record, record) else None
    entry = Entry(name, status, since, record, parsed or parse_member(record, rules))
    return _with_unfit_since(entry, old, now)


def _parse_alike(old: MemberRecord | None, new: MemberRecord) -> bool:
    """Return whether two records parse to the same member: status and gossip port are no part of that."""
    return old is not None and (old.name, old.address, old.tags) == (new.name, new.address, new.tags)


def _with_unfit_since(new: Entry, old: Entry | None, now: float) -> Entry:
    """Return the entry with the time at which its quarantine began, if it is quarantined."""
    if isinstance(new.subject, Member):
        return new
    began = old.unfit_since if old is not None else None
    return replace(new, unfit_since=now if began is None else began)


def _changes(old: Entry | None, new: Entry) -> list[Change]:
    """Return what to report of a listed member: a new status, a quarantine, or new tags or a new address."""
    found: list[Change] = []
    transition = _transition(old, new)
    if transition is not None:
        found.append(_change(transition, new, _endpoint_text(new.subject)))
    if isinstance(new.subject, Quarantined):
        if old is None or old.subject != new.subject:
            prefix = f"{new.subject.address}: " if new.subject.address else ""
            found.append(_change(Transition.QUARANTINED, new, prefix + new.subject.reason))
        return found
    # A container that has left may still get the tag `hosts.REMOVED`, which is no update worth reporting.
    may_be_updated = transition is None and new.status is not Status.LEFT
    if may_be_updated and old is not None and old.subject not in (None, new.subject):
        found.append(_change(Transition.UPDATED, new, describe_update(old.subject, new.subject)))
    return found


def _transition(old: Entry | None, new: Entry) -> Transition | None:
    if old is None:
        return _ARRIVAL.get(new.status)
    if old.status is new.status:
        return None
    if new.status is Status.ALIVE:
        was_inherited = old.subject is None
        return None if was_inherited else Transition.RETURNED
    return _DEPARTURE[new.status]


def _keeps_since(old: Status, new: Status) -> bool:
    """Return whether `since` stays: an agent that has just restarted may take a while to report `failed` again."""
    return old is new or (old is Status.UNSEEN and new is Status.FAILED)


def _disappearance(old: Entry) -> Change:
    """Return what to report of a member that the agent no longer lists."""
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


def _endpoint_text(subject: Member | Quarantined | None) -> str:
    if not isinstance(subject, Member):
        return ""
    if subject.port is None:
        return str(subject.address)
    if subject.port_count is None:
        return f"{subject.address} port {subject.port}"
    last_port = subject.port + subject.port_count - 1
    return f"{subject.address} ports {subject.port}-{last_port}"


def describe_update(old: Member | Quarantined | None, new: Member | Quarantined | None) -> str:
    """Return the fields in which two forms of a member differ, as in `tag weight 100 to 10, tag state set to drain`."""
    if not isinstance(new, Member):
        return ""
    if not isinstance(old, Member):
        return "parses again"
    words = [] if old.address == new.address else [f"address {old.address} to {new.address}"]
    for key in sorted(old.tags.keys() | new.tags.keys()):
        before = old.tags.get(key)
        after = new.tags.get(key)
        if before != after:
            words.append(f"tag {key} {_from_to(before, after)}")
    return ", ".join(words)


def _from_to(before: str | None, after: str | None) -> str:
    if before is None:
        return f"set to {after}"
    return f"removed (was {before})" if after is None else f"{before} to {after}"


# --- balancers ---------------------------------------------------------------------------------------------------

BALANCER_ROLE = "balancer"

UNKNOWN_BALANCERS = Balancers(Balancer("localhost", IPv4Address("127.0.0.1")), ())
"""The balancers before the agent has named this one."""


def balancers_of(table: Table, own: Address | None) -> Balancers:
    """Return the members tagged `role=balancer`, for certificates. Templates get those of `known_balancers.py`.

    `own` is the local agent's address, if known. A failed balancer stays, since it usually comes back; one that left
    goes. A balancer in a container has a new Serf name after each restart, so several members may have one node name.
    Of those an alive one counts, and then the newest.
    """
    candidates = [
        (entry, entry.subject.address)
        for entry in table.entries.values()
        if isinstance(entry.subject, Member)
        and entry.subject.role == BALANCER_ROLE
        and entry.status not in _LEFT_ITSELF
    ]
    candidates.sort(key=lambda candidate: recency(candidate[0]))
    by_node = {entry.node: Balancer(entry.node, address) for entry, address in candidates}  # the last one counts
    this = next((each for each in by_node.values() if each.address == own), UNKNOWN_BALANCERS.this)
    others = tuple(each for _, each in sorted(by_node.items()) if each is not this)
    return Balancers(this, others)


def recency(entry: Entry) -> tuple[bool, float, str]:
    """Return a sort key by which an alive member comes last, and then the newest."""
    return entry.status is Status.ALIVE, entry.since, entry.name


def lost_balancers(records: Iterable[MemberRecord]) -> list[MemberRecord]:
    """Return the balancers whose agent has failed, and has not restarted under another name.

    Their HAProxy may still serve, with the servers that it had.
    """
    balancers = [record for record in records if record.tags.get(b"role") == BALANCER_ROLE.encode()]
    alive = [record for record in balancers if record.status == b"alive"]
    alive_nodes = {_node(record) for record in alive}
    alive_endpoints = {(record.address, record.port) for record in alive}
    lost_by_node = {}
    for record in balancers:
        has_restarted = _node(record) in alive_nodes or (record.address, record.port) in alive_endpoints
        if record.status == b"failed" and not has_restarted:
            lost_by_node[_node(record)] = record
    return list(lost_by_node.values())


def _node(record: MemberRecord) -> bytes:
    return record.tags.get(b"node") or record.name


# --- matching services -------------------------------------------------------------------------------------------


class _MatchableService(Protocol):
    @property
    def match(self) -> Mapping[str, str]:
        """The tags that a member must have to serve; with none, no member serves."""

    def matches(self, tags: Mapping[str, str]) -> bool:
        """Return whether a member with these tags serves in the service."""


_POSITION = itemgetter(0)


class Matching[S: _MatchableService]:
    """Finds the services that match a member's tags.

    Each service is indexed by its rarest tag, so a member is compared with a few services even among a thousand.
    """

    def __init__(self, services: Iterable[S]) -> None:
        self.services = tuple(services)
        self._by_tag: dict[tuple[str, str], list[tuple[int, S]]] = {}
        """For a tag and its value, the services whose rarest tag that is, each with its position in `services`."""
        frequency = Counter(tag for service in self.services for tag in service.match.items())
        for position, service in enumerate(self.services):
            if rarest := min(service.match.items(), key=frequency.__getitem__, default=None):
                self._by_tag.setdefault(rarest, []).append((position, service))

    def services_of(self, tags: Mapping[str, str]) -> tuple[S, ...]:
        """Return the services in which a member with these tags serves, in their order."""
        by_tag = self._by_tag
        if by_tag.keys().isdisjoint(tags.items()):
            return ()
        found = []
        for tag in tags.items():
            if tag in by_tag:
                for position, service in by_tag[tag]:
                    if service.matches(tags):
                        found.append((position, service))
        if len(found) > 1:
            found.sort(key=_POSITION)
        return tuple(service for _, service in found)
