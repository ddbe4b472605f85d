"""The member table, and the penalties of members that come and go. Pure."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence

from rosterd.escaping import shown_name
from rosterd.members.damped_members import DampedMembers
from rosterd.members.flap_damping import (
    DampingLimits,
    Penalties,
    Service,
    updated_penalties,
)
from rosterd.members.table import EMPTY, Table, advance, advance_some, inherit
from rosterd.members.validation import TaggedService, TagRules
from rosterd.model import Address, Change, Member, MemberRecord, ServerKey, Snapshot, Status
from rosterd.model.layered import between_common_ends, plain


class Membership:
    """The member table made of all replies, and the penalties of members that come and go. The decider is the owner."""

    def __init__(self, template_servers: Iterable[ServerKey] = ()) -> None:
        """Start without members."""
        self.table = EMPTY
        self.penalties: Penalties = {}
        self.template_servers = frozenset(template_servers)
        """The servers of the template's own: no member is behind them, and the loop adds or removes none of them."""
        self.own_weights: frozenset[str] = frozenset()
        """The services in which each balancer has weights of its own."""
        self._taken: Snapshot | None = None
        self._compared: tuple[Snapshot, Sequence[MemberRecord] | None] | None = None
        """A reply that is about to be taken, with the records in which it differs from the last one."""
        self._damped = DampedMembers()

    def address_of(self, raw_name: bytes) -> Address | None:
        """Return the address of the member with this name, as the agent sends it; None while that is not known."""
        entry = self.table.entries.get(shown_name(raw_name))
        return entry.subject.address if entry and isinstance(entry.subject, Member) else None

    def tags_of(self, raw_name: bytes) -> Mapping[str, str]:
        """Return the tags of the member with this name, as the agent sends it; none while it is not known."""
        entry = self.table.entries.get(shown_name(raw_name))
        return entry.subject.tags if entry and isinstance(entry.subject, Member) else {}

    def inherit(self, names: Iterable[str], now: float) -> None:
        """Add servers that HAProxy already runs and that the agent has not reported."""
        inherited, known = inherit(names, now), self.table
        unlisted = inherited.entries.keys() - known.entries.keys()
        entries = plain(inherited.entries) | plain(known.entries)
        self.table = Table(entries, known.rules, known.unlisted | unlisted)

    def number_of_news(self, snapshot: Snapshot | None, services: Iterable[TaggedService]) -> int:
        """Return how many records `advance` has to look at."""
        is_same_validation = TagRules.of(services) == self.table.rules
        if snapshot is None or (snapshot is self._taken and is_same_validation):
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

        A reply that was taken before changes nothing, except that a member that is `unseen` and no longer `served` is
        forgotten, and that other service names or `services.tags` have the members validated again.
        """
        is_same_validation = TagRules.of(services) == self.table.rules
        is_old = snapshot is self._taken and is_same_validation
        if snapshot is None or (is_old and not self._forgets(served)):
            return ()
        before, some = self.table, self._changed_records(snapshot)
        following = None
        if some is not None and is_same_validation:
            following = advance_some(before, some, now, served=served)
        table, changes = following or advance(before, snapshot.records, now, served=served, services=services)
        self.penalties = updated_penalties(self.penalties, before, table, served, limits, now, services=services)
        # Last: after an error before this line, the next turn takes the reply again.
        self.table, self._taken, self._compared = table, snapshot, None
        return changes

    def damped_until(self, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return the alive members that are damped, each with the time at which that ends."""
        return self._damped_members.until(self.penalties, limits, now) if self.penalties else {}

    def strictly_damped_until(self, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return the members that are damped even if no other would serve, each with the time at which that ends."""
        return self._damped_members.strictly_until(self.penalties, limits, now) if self.penalties else {}

    @property
    def _damped_members(self) -> DampedMembers:
        self._damped.follow(self.table)
        return self._damped

    def take_template_servers(self, keys: Iterable[ServerKey]) -> None:
        """Take the servers of the template's own."""
        self.template_servers = frozenset(keys)

    def take_own_weights(self, services: frozenset[str]) -> None:
        """Take the services in which each balancer has weights of its own."""
        self.own_weights = services

    def _forgets(self, served: Container[str]) -> bool:
        table = self.table
        return any(table.entries[name].status is Status.UNSEEN and name not in served for name in table.unlisted)

    def _changed_records(self, snapshot: Snapshot) -> Sequence[MemberRecord] | None:
        """Return the records that may differ from those of the last reply; None if a member is not there any more."""
        if self._compared is None or self._compared[0] is not snapshot:
            self._compared = snapshot, self._records_since_last(snapshot)
        return self._compared[1]

    def _records_since_last(self, snapshot: Snapshot) -> Sequence[MemberRecord] | None:
        if self._taken is None:
            return None
        before, after = between_common_ends(self._taken.records, snapshot.records)
        records = snapshot.records[after]
        gone = {each.name for each in self._taken.records[before]}.difference(each.name for each in records)
        return None if gone else records
