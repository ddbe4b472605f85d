"""Flap damping: members that repeatedly join, leave or change get a penalty that decays.

Each departure costs an alive member one point, and points halve every `flap_half_life_s`. A member that reaches
`flap_limit` points is damped until half of the limit is left. The policy decides what damping means for its servers.

- A member departs when it leaves or fails, and when its tags take it out of traffic where it served: another role, port
  or state, or weight 0. Any other change of weight or state costs `CHANGE_POINTS`.
- Points are kept by name and by endpoint: a new incarnation has a new name at the same endpoint, and a node that moves
  keeps its name. An endpoint gets points only from members that served there, because any program that reaches the
  gossip port can claim any endpoint.
- Only the member's own changes count, not being unseen after a restart of the local agent.
"""

import math
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Protocol

from rosterd.members.table import EMPTY, Table, changed_names
from rosterd.members.validation import TaggedService
from rosterd.model import Address, AdminState, Entry, Member, Status
from rosterd.model.layered import with_changes

MIN_POINTS: Final = 0.01
"""Penalties that have decayed below this are forgotten."""

CHANGE_POINTS: Final = 0.05
"""The cost of a change that is no departure: a weight that is set every half second stays below the limit."""

STRICT_FACTOR: Final = 10
"""A member with this many times `flap_limit` points is damped even if no other member would serve."""

MAX_PENALTIES: Final = 10_000
"""Limit of names and endpoints together, apart from the newest: above it, the smallest penalties are forgotten."""

_DEPARTED: Final = frozenset({Status.LEAVING, Status.LEFT, Status.FAILED})


class Service(TaggedService, Protocol):
    """The properties of a service that damping needs; `ServiceSettings` has them."""

    @property
    def port(self) -> int:
        """Port of the servers, unless their tag `port` says otherwise."""

    @property
    def weight(self) -> int:
        """Weight of the servers, unless their tag `weight` says otherwise."""


class DampingLimits(Protocol):
    """The limits of damping; `PolicySettings` has them."""

    @property
    def flap_limit(self) -> int:
        """Departures, within little more than one half-life, after which a member is damped; 0 disables damping."""

    @property
    def flap_half_life_s(self) -> float:
        """Seconds in which the points halve."""


@dataclass(frozen=True, slots=True)
class Penalty:
    """The points of a name or endpoint after its last change, and the monotonic time of that change."""

    points: float
    at: float

    def damped_until(self, limits: DampingLimits) -> float:
        return self._decayed_to(limits.flap_limit / 2.0, limits)

    def strictly_damped_until(self, limits: DampingLimits) -> float:
        return self._decayed_to(float(STRICT_FACTOR * limits.flap_limit), limits)

    def _decayed_to(self, points: float, limits: DampingLimits) -> float:
        return self.at + limits.flap_half_life_s * math.log2(self.points / points)

    def points_at(self, now: float, half_life_s: float) -> float:
        return self.points * math.exp2((self.at - now) / half_life_s)


Key = tuple[str, *tuple[object, ...]]
"""A member's name or a server's endpoint; the first item says which."""

Penalties = Mapping[Key, Penalty]


def updated_penalties(  # noqa: PLR0913  two tables, and what they mean
    penalties: Penalties,
    before: Table,
    after: Table,
    served: Container[str],
    limits: DampingLimits,
    now: float,
    *,
    services: Iterable[Service],
) -> Penalties:
    """Return the penalties after one change of the table; `served` are the names of the configured servers."""
    new_points = _new_points(before, after, served, tuple(services))
    if not new_points:
        return penalties
    half_life_s = limits.flap_half_life_s
    raised: dict[Key, Penalty] = {}
    for key, points in new_points.items():
        remaining = penalties[key].points_at(now, half_life_s) if key in penalties else 0.0
        raised[key] = Penalty(points + remaining, now)
    updated = with_changes(penalties, raised)
    # Pruning visits all penalties, so it waits until `with_changes` has had to copy them all anyway.
    was_copied = isinstance(updated, dict)
    return _pruned(updated, half_life_s, now) if was_copied else updated


def _new_points(before: Table, after: Table, served: Container[str], services: Iterable[Service]) -> dict[Key, float]:
    """Return the points that a change of the table costs each name and endpoint."""
    new_points: dict[Key, float] = {}
    for name in sorted(changed_names(before, after)):
        old = before.entries.get(name)
        if old is None:
            continue
        points = _cost(old, after.entries.get(name), services)
        if not points:
            continue
        keys = keys_of(old) if old.name in served else (_name_key(old),)
        for key in keys:
            new_points[key] = max(points, new_points.get(key, 0.0))
    return new_points


def _pruned(penalties: Penalties, half_life_s: float, now: float) -> Penalties:
    """Drop the penalties below `MIN_POINTS`, and the smallest ones beyond `MAX_PENALTIES`."""
    points = {key: penalty.points_at(now, half_life_s) for key, penalty in penalties.items()}
    kept = [key for key, remaining in points.items() if remaining >= MIN_POINTS]
    if len(kept) > MAX_PENALTIES:
        kept = sorted(kept, key=points.__getitem__, reverse=True)[:MAX_PENALTIES]
    return {key: penalties[key] for key in kept}


def damping_ends(penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[Key, float]:
    """Return when the damping of each damped name and endpoint ends."""
    return _ends(penalties, limits, limits.flap_limit, Penalty.damped_until, now)


def strict_damping_ends(penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[Key, float]:
    """Return until when each name and endpoint is damped even if no other member would serve."""
    return _ends(penalties, limits, STRICT_FACTOR * limits.flap_limit, Penalty.strictly_damped_until, now)


def _ends(
    penalties: Penalties,
    limits: DampingLimits,
    min_points: int,
    end_of: Callable[[Penalty, DampingLimits], float],
    now: float,
) -> Mapping[Key, float]:
    if not limits.flap_limit:
        return {}
    flapping = ((key, penalty) for key, penalty in penalties.items() if penalty.points >= min_points)
    return {key: until for key, penalty in flapping if (until := end_of(penalty, limits)) > now}


def points_of(penalties: Penalties, entry: Entry, half_life_s: float, now: float) -> float:
    """Return the larger of the points of the member's name and of its endpoint."""
    found = (penalties[key].points_at(now, half_life_s) for key in keys_of(entry) if key in penalties)
    return max(found, default=0.0)


def _cost(old: Entry, new: Entry | None, services: Iterable[Service]) -> float:
    """Return the points for one member's change."""
    if old.status is not Status.ALIVE or new is None:
        return 0.0
    if new.status in _DEPARTED:
        return 1.0
    if new.status is not Status.ALIVE:  # unseen, as after a restart of the local agent
        return 0.0
    if new.subject == old.subject:
        # An edit of the services parses all members again. Matching 5,500 of them against 1,000 services takes 20 s.
        return 0.0
    served_before = _serving_at(old, services)
    served_now = _serving_at(new, services)
    if served_before - served_now:
        return 1.0
    has_new_share = served_before == served_now and _traffic_tags(old, services) != _traffic_tags(new, services)
    return CHANGE_POINTS if has_new_share else 0.0


def _serving_at(entry: Entry, services: Iterable[Service]) -> set[tuple[str, Address, int]]:
    """Return each service in which an alive member gets traffic, with its address and port there."""
    member = entry.subject
    if not isinstance(member, Member):
        return set()
    found = set()
    for service in services:
        if not service.matches(member.tags):
            continue
        tags = member.tags_for(service.name)
        port = service.port if tags.port is None else tags.port
        weight = service.weight if tags.weight is None else tags.weight
        if tags.state is AdminState.READY and weight:
            found.add((service.name, member.address, port))
    return found


def _traffic_tags(entry: Entry, services: Iterable[Service]) -> object:
    """Return the tags that decide how much traffic a member gets, as a value to compare."""
    member = entry.subject
    if not isinstance(member, Member):
        return None
    by_service = [member.service_tags.get(service.name) for service in services]
    return member.weight, member.state, member.port_count, by_service


def _name_key(entry: Entry) -> Key:
    return "name", entry.name


def keys_of(entry: Entry) -> Iterator[Key]:
    """Yield the keys under which this member's penalties are kept."""
    yield _name_key(entry)
    if isinstance(entry.subject, Member):
        yield "endpoint", entry.subject.address, entry.subject.port


class DampedMembers:
    """Finds the alive members that penalties damp.

    Every member at a damped endpoint is damped, so members are indexed by key. The index is updated only while
    something is damped, which is rare.
    """

    def __init__(self, table: Table = EMPTY) -> None:
        self._table = table
        self._indexed_table = EMPTY
        """The table that `_names_by_key` describes. It lags behind `_table` while nothing is damped."""
        self._names_by_key: dict[Key, set[str]] = {}

    def update_from(self, table: Table) -> None:
        self._table = table

    def until(self, penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return when the damping of each damped, alive member ends."""
        return self._by_member(damping_ends(penalties, limits, now))

    def strictly_until(self, penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return until when each alive member is damped even if no other member would serve."""
        return self._by_member(strict_damping_ends(penalties, limits, now))

    def _by_member(self, ends: Mapping[Key, float]) -> Mapping[str, float]:
        """Return for each alive member the later one of the ends for its name and for its endpoint."""
        if not ends:
            return {}
        self._update_index()
        found: dict[str, float] = {}
        for key, until in ends.items():
            for name in self._names_by_key.get(key, ()):
                if self._table.entries[name].status is Status.ALIVE:
                    found[name] = max(until, found.get(name, until))
        return found

    def _update_index(self) -> None:
        for name in changed_names(self._indexed_table, self._table):
            if (old := self._indexed_table.entries.get(name)) is not None:
                for key in keys_of(old):
                    self._remove_from_index(key, name)
            if (new := self._table.entries.get(name)) is not None:
                for key in keys_of(new):
                    self._names_by_key.setdefault(key, set()).add(name)
        self._indexed_table = self._table

    def _remove_from_index(self, key: Key, name: str) -> None:
        names = self._names_by_key[key]
        names.remove(name)
        if not names:
            del self._names_by_key[key]
