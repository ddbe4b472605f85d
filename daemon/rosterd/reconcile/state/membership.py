"""The member table over time. Pure."""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from rosterd.escaping import shown_name
from rosterd.members.flap_damping import DampedMembers, DampingLimits, Penalties, Service, updated_penalties
from rosterd.members.known_balancers import KnownBalancers
from rosterd.members.table import BALANCER_ROLE, EMPTY, Table, advance, advance_incrementally, inherit
from rosterd.members.validation import NO_RULES, TaggedService, TagRules, may_have_service_tags
from rosterd.model import (
    Address,
    Change,
    Entry,
    Member,
    MemberRecord,
    ServerKey,
    Snapshot,
    Status,
)
from rosterd.model.layered import between_common_ends, changed_keys, plain


class _Comparison(NamedTuple):
    """A reply with the records in which it differs from the last one; None if all have to be visited."""

    snapshot: Snapshot
    records: Sequence[MemberRecord] | None


class Membership:
    """The member table, and the penalties of flapping members. Written by the stage `decide`."""

    def __init__(self, template_servers: Iterable[ServerKey] = ()) -> None:
        self.table = EMPTY
        self.penalties: Penalties = {}
        self.template_servers = frozenset(template_servers)
        """Static servers: the template defines them, and the loop neither adds nor removes them."""
        self.own_weights: frozenset[str] = frozenset()
        """The services in which each balancer has weights of its own."""
        self.known_balancers = KnownBalancers()
        """The balancers for the template, which include absent ones."""
        self._applied: Snapshot | None = None
        """The reply that the table was last updated from."""
        self._compared: _Comparison | None = None
        """Kept between `count_records_to_visit` and `advance`, so that a reply is compared only once."""
        self._damped = DampedMembers()
        self._rules = NO_RULES
        self._rules_source: Iterable[TaggedService] = ()
        """The services from which the rules were made."""
        self._balancers = self._searched_for_balancers = EMPTY

    @property
    def balancers(self) -> Table:
        """The table of the balancers alone. Every pass needs it, so only changed members are visited."""
        entries = self.table.entries
        known = self._balancers.entries
        changed = changed_keys(self._searched_for_balancers.entries, entries)
        found = {name: entries[name] for name in changed if name in entries and _is_balancer(entries[name])}
        if found or not changed.isdisjoint(known):
            unchanged = {name: known[name] for name in known.keys() - changed}
            self._balancers = replace(EMPTY, entries=unchanged | found)
        self._searched_for_balancers = self.table
        return self._balancers

    @property
    def agent_name(self) -> str | None:
        """The name of the agent from whose reply the table was last updated; None before the first reply."""
        return shown_name(self._applied.agent) if self._applied else None

    def own_address(self, snapshot: Snapshot | None) -> Address | None:
        """Return the address of the member whose agent has sent this reply; None while that is not known."""
        entry = self.table.entries.get(shown_name(snapshot.agent)) if snapshot else None
        return entry.subject.address if entry and isinstance(entry.subject, Member) else None

    def tags_of(self, raw_name: bytes) -> Mapping[str, str]:
        """Return the tags of the member with this name, as the agent sends it; none while it is not known."""
        entry = self.table.entries.get(shown_name(raw_name))
        return entry.subject.tags if entry and isinstance(entry.subject, Member) else {}

    def inherit(self, names: Iterable[str], now: float) -> None:
        """Add servers that HAProxy already runs and that the agent has not reported."""
        inherited = inherit(names, now)
        known = self.table
        unlisted = inherited.entries.keys() - known.entries.keys()
        entries = plain(inherited.entries) | plain(known.entries)
        self.table = Table(entries, known.rules, known.unlisted | unlisted)

    def count_records_to_visit(self, snapshot: Snapshot | None, services: Iterable[TaggedService]) -> int:
        """Return how many records `advance` has to visit."""
        is_same_validation = self._rules_of(services) == self.table.rules
        if snapshot is None or (snapshot is self._applied and is_same_validation):
            return 0
        records = self._changed_records(snapshot) if is_same_validation else None
        return len(snapshot.records if records is None else records)

    def advance(
        self,
        snapshot: Snapshot | None,
        now: float,
        limits: DampingLimits,
        *,
        served: Container[str],
        services: Iterable[Service],
    ) -> tuple[Change, ...]:
        """Update the table from the agent's newest reply; returns the changes.

        A reply that was applied before changes nothing, with two exceptions: a member that is `unseen` and no longer
        `served` is forgotten, and other service names or `services.tags` have the members validated again.
        """
        rules = self._rules_of(services)
        is_old = snapshot is self._applied and rules == self.table.rules
        if snapshot is None or (is_old and not self._has_member_to_forget(served)):
            return ()
        before = self.table
        changed = self._changed_records(snapshot)
        partial_result = None
        if changed is not None and rules.tagged == before.rules.tagged:
            # With thousands of members, visit only the changed ones, and those that other service names may affect.
            affected = () if rules == before.rules else filter(may_have_service_tags, snapshot.records)
            records = {each.name: each for each in (*changed, *affected)}
            partial_result = advance_incrementally(before, records.values(), now, served=served, rules=rules)
        table, changes = partial_result or advance(before, snapshot.records, now, served=served, services=services)
        self.penalties = updated_penalties(self.penalties, before, table, served, limits, now, services=services)
        # Last: after an error before this line, the next pass applies the reply again.
        self.table = table
        self._applied = snapshot
        self._compared = None
        return changes

    def damped_until(self, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return the alive members that are damped, each with the time at which that ends."""
        return self._damped_members.until(self.penalties, limits, now) if self.penalties else {}

    def strictly_damped_until(self, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return the members that are damped even if no other would serve, each with the time at which that ends."""
        return self._damped_members.strictly_until(self.penalties, limits, now) if self.penalties else {}

    @property
    def _damped_members(self) -> DampedMembers:
        self._damped.update_from(self.table)
        return self._damped

    def set_template_servers(self, keys: Iterable[ServerKey]) -> None:
        if (found := frozenset(keys)) is not self.template_servers and found != self.template_servers:
            self.template_servers = found  # later stages compare by identity

    def set_own_weights(self, services: frozenset[str]) -> None:
        self.own_weights = services

    def _rules_of(self, services: Iterable[TaggedService]) -> TagRules:
        if services is not self._rules_source:
            self._rules = TagRules.of(services)
            self._rules_source = services
        return self._rules

    def _has_member_to_forget(self, served: Container[str]) -> bool:
        table = self.table
        return any(table.entries[name].status is Status.UNSEEN and name not in served for name in table.unlisted)

    def _changed_records(self, snapshot: Snapshot) -> Sequence[MemberRecord] | None:
        """Return the records that may differ from those of the last reply; None if a member is not there any more."""
        if self._compared is None or self._compared.snapshot is not snapshot:
            self._compared = _Comparison(snapshot, self._records_since_last(snapshot))
        return self._compared.records

    def _records_since_last(self, snapshot: Snapshot) -> Sequence[MemberRecord] | None:
        if self._applied is None:
            return None
        before, after = between_common_ends(self._applied.records, snapshot.records)
        records = snapshot.records[after]
        old_names = {each.name for each in self._applied.records[before]}
        gone = old_names.difference(each.name for each in records)
        return None if gone else records


def _is_balancer(entry: Entry) -> bool:
    return isinstance(entry.subject, Member) and entry.subject.role == BALANCER_ROLE
