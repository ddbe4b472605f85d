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

from __future__ import annotations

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

_GONE: Final = frozenset({Status.LEAVING, Status.LEFT, Status.FAILED})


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
    """The points of a name or place after its last change, and the monotonic time of that change."""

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
    services = tuple(services)
    costs = [
        (old, points)
        for name in sorted(changed_names(before, after))
        if (old := before.entries.get(name)) and (points := _points(old, after.entries.get(name), services))
    ]
    if not costs:
        return penalties
    half_life, added = limits.flap_half_life_s, dict[Key, float]()
    for old, points in costs:
        for key in keys_of(old):
            if key == _name(old) or old.name in served:
                added[key] = max(points, added.get(key, 0.0))
    left = {key: penalties[key].points_at(now, half_life) for key in added if key in penalties}
    following = with_changes(
        penalties, {key: Penalty(points + left.get(key, 0.0), now) for key, points in added.items()}
    )
    return _pruned(following, half_life, now) if isinstance(following, dict) else following


def _pruned(penalties: dict[Key, Penalty], half_life_s: float, now: float) -> Penalties:
    """Drop negligible penalties. This visits all of them, so it runs only when `with_changes` has made a new dict."""
    points = {key: each.points_at(now, half_life_s) for key, each in penalties.items()}
    kept = [key for key, each in points.items() if each >= MIN_POINTS]
    if len(kept) > MAX_PENALTIES:
        kept = sorted(kept, key=points.__getitem__, reverse=True)[:MAX_PENALTIES]
    return {key: penalties[key] for key in kept}


def damping_ends(penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[Key, float]:
    """Return when the damping of each damped name and endpoint ends."""
    return _ends(penalties, limits, limits.flap_limit, Penalty.damped_until, now)


def strict_damping_ends(penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[Key, float]:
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


def _points(old: Entry, new: Entry | None, services: Iterable[Service]) -> float:
    if old.status is not Status.ALIVE or new is None:
        return 0.0
    if new.status in _GONE:
        return 1.0
    if new.status is not Status.ALIVE or new.subject == old.subject:  # an edit of the services parses all members again
        return 0.0
    was, is_now = _endpoints(old, services), _endpoints(new, services)
    if was - is_now:
        return 1.0
    return CHANGE_POINTS if was == is_now and _traffic(old, services) != _traffic(new, services) else 0.0


def _endpoints(entry: Entry, services: Iterable[Service]) -> frozenset[tuple[str, Address, int]]:
    """Return the services, addresses and ports at which an alive member takes traffic."""
    member = entry.subject
    if not isinstance(member, Member):
        return frozenset()
    matched = ((service, member.tags_for(service.name)) for service in services if service.matches(member.tags))
    return frozenset(
        (service.name, member.address, service.port if tags.port is None else tags.port)
        for service, tags in matched
        if tags.state is AdminState.READY and (service.weight if tags.weight is None else tags.weight)
    )


def _traffic(entry: Entry, services: Iterable[Service]) -> object:
    """Return the tags that decide how much traffic a member gets."""
    member = entry.subject
    if not isinstance(member, Member):
        return None
    return (
        member.weight,
        member.state,
        member.port_count,
        [member.service_tags.get(service.name) for service in services],
    )


def _name(entry: Entry) -> Key:
    return "name", entry.name


def keys_of(entry: Entry) -> Iterator[Key]:
    """Yield the keys under which this member's penalties are kept."""
    yield _name(entry)
    if isinstance(entry.subject, Member):
        yield "place", entry.subject.address, entry.subject.port


class DampedMembers:
    """Finds the alive members that penalties damp.

    Every member at a damped endpoint is damped, so members are indexed by key. The index is updated only while
    something is damped, which is rare.
    """

    def __init__(self, table: Table = EMPTY) -> None:
        self._newest = table
        self._table = EMPTY
        """The table by which `_names` was brought up to date last."""
        self._names: dict[Key, set[str]] = {}

    def follow(self, table: Table) -> None:
        self._newest = table

    def _update_names(self, table: Table) -> None:
        for name in changed_names(self._table, table):
            if (old := self._table.entries.get(name)) is not None:
                for key in keys_of(old):
                    self._forget(key, name)
            if (new := table.entries.get(name)) is not None:
                for key in keys_of(new):
                    self._names.setdefault(key, set()).add(name)
        self._table = table

    def until(self, penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return when the damping of each damped, alive member ends."""
        return self._with(damping_ends(penalties, limits, now))

    def strictly_until(self, penalties: Penalties, limits: DampingLimits, now: float) -> Mapping[str, float]:
        return self._with(strict_damping_ends(penalties, limits, now))

    def _with(self, ends: Mapping[Key, float]) -> Mapping[str, float]:
        if not ends:
            return {}
        self._update_names(self._newest)
        found: dict[str, float] = {}
        for key, until in ends.items():
            for name in self._alive(self._names.get(key, ())):
                found[name] = max(until, found.get(name, until))
        return found

    def _alive(self, names: Iterable[str]) -> Iterable[str]:
        return (name for name in names if self._table.entries[name].status is Status.ALIVE)

    def _forget(self, key: Key, name: str) -> None:
        names = self._names[key]
        names.remove(name)
        if not names:
            del self._names[key]
