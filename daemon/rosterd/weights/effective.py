"""The one function from the facts about a service to the effective state and weight of each server.

    effective weight = configured weight * scale * part from slow start * share of the server's zone

Panic mode decides first which servers count as up. Slow start and ejection then decide how much of each zone serves,
and the shares of the zones follow from that. A weight of 0 in the configuration is a drain, and always stays.

A server that is ejected, or whose zone has no share, is on standby. It keeps weight 1 where possible, so that HAProxy
falls back to it without the daemon when all others are lost. All of these together may get `MAX_STANDBY_SHARE` of the
requests; the rest have weight 0. With `leastconn` that is all of them, because it ignores the weights of idle servers.
While no active server is sure to stay up, as in a trial of panic mode, all of them have weight 1.

Only the servers that have changed are visited, unless the change moves the weights of all.
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from heapq import nsmallest
from math import fsum, inf
from typing import Final, NamedTuple

from rosterd.model import AdminState, Backend, Entry, Member, RunningServer, Server, ServerKey, Status
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.layered import changed_keys, with_changes
from rosterd.policy.candidates import Ports
from rosterd.settings import ServiceSettings
from rosterd.weights.ejection import Ejection
from rosterd.weights.panic_mode import Checks, PanicMode, panic_mode_after
from rosterd.weights.slow_start import Ramp, ramp_after
from rosterd.weights.zones import Priorities, Zone, zone_of

MAX_WEIGHT: Final = 256
FINE_WEIGHT: Final = 100
"""Small weights are scaled up to this, because HAProxy knows no tenth of 1; with zones, up to `MAX_WEIGHT`."""

MAX_STANDBY_SHARE: Final = 0.0075

_IGNORING_WEIGHTS: Final = frozenset({"leastconn", "first"})
"""The algorithms that give an idle server of weight 1 as many requests as it can take."""

_IN_ZONE: Final = frozenset({Status.ALIVE, Status.FAILED, Status.UNSEEN})
"""Members with these statuses belong to their zone, whether or not they serve."""


class Reason(Enum):
    """Why a server does not simply have its configured share; the first one that applies."""

    EJECTED = "ejected"
    OTHER_ZONE = "other_zone"
    PANIC_MODE = "panic_mode"
    SLOW_START = "slow_start"
    SPILLOVER = "spillover"


class Effective(NamedTuple):
    """What HAProxy should do with one server."""

    weight: int
    ignores_check: bool
    reason: Reason | None


@dataclass(frozen=True, slots=True)
class Facts:
    """Everything that the weights of one service follow from."""

    service: ServiceSettings
    backend: Backend
    """The servers with their configured weights."""
    entries: Mapping[str, Entry] = field(default_factory=dict)
    running: Mapping[str, RunningServer] = field(default_factory=dict)
    answered: Container[ServerKey] = ()
    """The servers that have ever passed a check."""
    own_passing: Container[ServerKey] = ()
    """The servers that pass the daemon's own check."""
    zone: str = ""
    """The balancer's own zone; empty if the service prefers none, or the agent lacks the tag."""
    zone_order: Priorities = ()
    """The measured order of the other zones."""
    outliers: Mapping[str, Ejection] = field(default_factory=dict)
    is_unattended: bool = False
    """The daemon stops: nothing may stay that only the daemon could undo."""
    in_file: BackendFacts = field(default_factory=BackendFacts)
    ports: Ports | None = None
    """Says how many servers a member adds to the capacity of its zone; one each without it."""


class _Kind(NamedTuple):
    """What the sums and the weight depend on. Thousands of servers are of a few kinds."""

    zone: str
    capacity: int
    """The weight that the member adds to its zone, also while it does not serve."""
    weight: int = 0
    part: float = 1.0
    is_ready: bool = False
    is_down: bool = False
    is_up: bool = False
    """False also while that is open: before the first check, and during a trial of panic mode."""
    is_outlier: bool = False


class _Scale(NamedTuple):
    """What the weights of all servers have in common."""

    factor: int = 1
    shares: Mapping[str, float] | None = None
    ejects: bool = False
    standby_weight: int = 1

    def share_of(self, kind: _Kind) -> float:
        if kind.is_outlier and self.ejects:
            return 0.0
        return kind.part * (self.shares[kind.zone] if self.shares else 1.0)

    def weight_of(self, kind: _Kind) -> int:
        if share := self.share_of(kind):
            return kind.weight and max(1, round(kind.weight * self.factor * share))
        # A manual drain or maintenance is recognised by its weight above 0.
        return kind.weight and (self.standby_weight if kind.is_ready else 1)


@dataclass(frozen=True, slots=True)
class Weights:
    facts: Facts
    backend: Backend
    """The servers with their effective weights."""
    panic_mode: PanicMode = field(default_factory=PanicMode)
    ramp: Ramp = field(default_factory=Ramp)
    zone: Zone | None = None
    ejected: Mapping[str, Ejection] = field(default_factory=dict)
    parked: Mapping[str, None] = field(default_factory=dict)
    """The servers on standby that have weight 0."""
    fallbacks: frozenset[str] = frozenset()
    """The servers on standby that keep weight 1 while others are parked."""
    kinds: Mapping[str, _Kind] = field(default_factory=dict)
    counts: Counter[_Kind] = field(default_factory=Counter)
    scale: _Scale = field(default_factory=_Scale)

    def is_on_standby(self, name: str) -> bool:
        kind = self.kinds.get(name)
        return kind is not None and kind.is_ready and not self.scale.share_of(kind)

    def of(self, name: str) -> Effective | None:
        """Return the result for one server; None if the service has no such server."""
        server = self.backend.by_name.get(name)
        if server is None:
            return None
        kind = self.kinds[name]
        share = self.zone.shares[kind.zone] if self.zone else 1.0
        applies = {
            Reason.EJECTED: name in self.ejected,
            Reason.OTHER_ZONE: share == 0,
            Reason.PANIC_MODE: name in self.panic_mode.forced or name in self.panic_mode.tried,
            Reason.SLOW_START: name in self.ramp.parts,
            Reason.SPILLOVER: self.zone is not None and kind.zone != self.zone.name,
        }
        reason = next((reason for reason, holds in applies.items() if holds and kind.is_ready), None)
        return Effective(server.weight, name in self.panic_mode.forced, reason)


def weigh(facts: Facts, last: Weights | None, now: float) -> Weights:
    """Return the effective state and weight of each server; `last` is the previous result for the service."""
    last, changed = _changes(facts, last)
    panic_mode = _panic_mode(facts, last.panic_mode, changed, now)
    changed |= (panic_mode.forced ^ last.panic_mode.forced) | (panic_mode.tried ^ last.panic_mode.tried)
    ramp = _ramp(facts, last.ramp, changed, panic_mode, now)
    changed |= changed_keys(last.ramp.parts, ramp.parts)
    if not changed and facts.backend is last.facts.backend and facts.zone_order == last.facts.zone_order:
        return replace(last, facts=facts, panic_mode=panic_mode, ramp=ramp)

    found = {name: _kind_of(name, facts, panic_mode, ramp) for name in changed}
    new = {name: kind for name, kind in found.items() if kind is not None and kind != last.kinds.get(name)}
    gone = [name for name, kind in found.items() if kind is None and name in last.kinds]
    kinds = with_changes(last.kinds, new, gone)
    counts = last.counts + Counter(new.values()) - Counter(last.kinds[n] for n in (*new, *gone) if n in last.kinds)

    ejects = any(kind.is_ready and not (kind.is_down or kind.is_outlier) for kind in counts)
    zone = _zone(facts, counts, ejects=ejects)
    scale, fallbacks = _standby(facts, _scale(counts, zone, facts.service, ejects=ejects), counts, kinds, zone)
    if scale == last.scale:
        changed |= fallbacks ^ last.fallbacks
    else:
        changed = changed.union(facts.backend.by_name)
    backend, parked = _weighted(facts.backend, last, changed, kinds, scale, fallbacks)
    outliers = facts.outliers.items() if ejects else ()
    ejected = {name: each for name, each in outliers if name in kinds and kinds[name].is_outlier}
    return Weights(facts, backend, panic_mode, ramp, zone, ejected, parked, fallbacks, kinds, counts, scale)


def _changes(facts: Facts, last: Weights | None) -> tuple[Weights, frozenset[str]]:
    """Return the result to build on, and the members and servers of which a fact has changed since."""
    known = frozenset[str]()
    if last is None or _rules_of(last.facts) != _rules_of(facts):
        empty = Facts(facts.service, Backend(facts.backend.service, ()))
        if last is None:
            last = Weights(empty, empty.backend)
        else:  # a ramp and a panic mode under way outlast an edit of the settings
            known = frozenset(last.backend.by_name)
            last = Weights(empty, empty.backend, last.panic_mode, replace(last.ramp, due_at=-inf))
    before = last.facts
    members = frozenset[str]()
    if facts.zone and before.ports is not facts.ports:  # a count may belong to another service now
        members = frozenset(name for name, entry in facts.entries.items() if _has_plain_count(entry))
    if facts.zone or facts.service.panic_ratio:
        members |= changed_keys(before.entries, facts.entries)
    return last, known.union(
        changed_keys(before.backend.by_name, facts.backend.by_name),
        changed_keys(before.running, facts.running),
        members,
        *map(facts.backend.names_of, members),
        changed_keys(before.outliers, facts.outliers),
    )


def _has_plain_count(entry: Entry) -> bool:
    return isinstance(entry.subject, Member) and entry.subject.port_count is not None


def _rules_of(facts: Facts) -> tuple[object, ...]:
    return facts.service, facts.in_file, facts.zone, facts.is_unattended


def _panic_mode(facts: Facts, last: PanicMode, changed: frozenset[str], now: float) -> PanicMode:
    service = facts.service
    backend = facts.backend
    if not service.panic_ratio or facts.is_unattended:
        return PanicMode()
    interval_s = facts.in_file.check.interval_s * backend.check_interval_factor
    checks = Checks(
        service.name, backend.by_name, facts.entries, facts.running, facts.answered, interval_s, facts.own_passing
    )
    return panic_mode_after(last, changed, checks, service.panic_ratio, now)


def _ramp(facts: Facts, last: Ramp, changed: frozenset[str], panic_mode: PanicMode, now: float) -> Ramp:
    if not facts.service.slow_start_s or facts.is_unattended:
        return Ramp()
    return ramp_after(
        last,
        changed,
        servers=facts.backend.by_name,
        running=facts.running,
        in_panic=panic_mode.ignored,
        slow_start_s=facts.service.slow_start_s,
        now=now,
    )


def _kind_of(name: str, facts: Facts, panic_mode: PanicMode, ramp: Ramp) -> _Kind | None:
    """Return the kind of a member or server; None if it has nothing to do with the service."""
    service = facts.service
    server = facts.backend.by_name.get(name)
    entry = facts.entries.get(name)
    tag = service.prefer or ""
    zone = ""
    capacity = 0
    member = entry.subject if facts.zone and entry is not None and entry.status in _IN_ZONE else None
    if isinstance(member, Member) and service.matches(member.tags):
        weight = member.tags_for(service.name, service.declared_as).weight
        zone = member.tags.get(tag, "")
        capacity = service.weight if weight is None else weight
        capacity *= len(facts.ports.servers_of(member, service)) if facts.ports else 1
    if server is None:
        return _Kind(zone, capacity) if capacity else None
    seen = facts.running.get(name)
    is_ready = server.weight > 0 and server.state is AdminState.READY
    is_forced = name in panic_mode.forced
    is_tried = name in panic_mode.tried
    return _Kind(
        zone=server.tags.get(tag, ""),
        capacity=capacity,
        weight=server.weight,
        part=ramp.parts.get(name, 1.0),
        is_ready=is_ready,
        # Unknown health is not down, or each new server would make its zone spill over for a moment.
        is_down=seen is not None and not (seen.up or seen.is_untried or is_forced or is_tried),
        is_up=seen is not None and (seen.up or is_forced) and not is_tried,
        is_outlier=is_ready and name in facts.outliers and not facts.is_unattended,
    )


def _zone(facts: Facts, counts: Counter[_Kind], *, ejects: bool) -> Zone | None:
    if not facts.zone:
        return None
    members = Counter[str]()
    serving = defaultdict[str, list[float]](list)
    for kind, number in counts.items():
        members[kind.zone] += kind.capacity * number
        if kind.is_ready and not kind.is_down and not (kind.is_outlier and ejects):
            serving[kind.zone].append(kind.weight * kind.part * number)
    order = tuple((zone,) for zone in facts.service.spill_priority) or facts.zone_order
    sums = {zone: fsum(weights) for zone, weights in serving.items()}
    return zone_of(facts.zone, order, members, sums, facts.service.spill_below)


def _scale(counts: Counter[_Kind], zone: Zone | None, service: ServiceSettings, *, ejects: bool) -> _Scale:
    ejects = ejects and any(kind.is_outlier for kind in counts)
    if zone is not None:
        # Other zones count with their share, or a large weight there would leave small local ones close to 1.
        largest = max((kind.weight * zone.shares[kind.zone] for kind in counts), default=1.0)
        return _Scale(_factor(MAX_WEIGHT, largest), zone.shares, ejects)
    if not (service.slow_start_s or service.error_limit):
        return _Scale()
    return _Scale(_factor(FINE_WEIGHT, max((kind.weight for kind in counts), default=1)), None, ejects)


def _factor(limit: int, largest_weight: float) -> int:
    return max(1, int(limit / max(1, largest_weight)))


def full_weight(service: ServiceSettings) -> int:
    """Return the weight in HAProxy of a member with its full share, while no member has a weight of its own."""
    if not service.has_own_weights:
        return service.weight
    return service.weight * _factor(MAX_WEIGHT if service.prefer else FINE_WEIGHT, service.weight)


def _standby(
    facts: Facts, scale: _Scale, counts: Counter[_Kind], kinds: Mapping[str, _Kind], zone: Zone | None
) -> tuple[_Scale, frozenset[str]]:
    """Return the scale with the weight of servers on standby, and those of them that keep weight 1 if that is 0."""
    standby = {kind for kind in counts if kind.is_ready and not scale.share_of(kind)}
    active = (kind for kind in counts if kind.is_ready and kind.is_up and kind not in standby)
    weight = sum(scale.weight_of(kind) * counts[kind] for kind in active)
    draws = _draws(facts.in_file.balance)
    room = int(MAX_STANDBY_SHARE * weight / draws) if draws else 0
    if draws and any(not kind.is_outlier for kind in standby):
        room = max(1, room)  # a healthy server that takes over at once is worth its few requests
    if facts.is_unattended or not weight or sum(counts[kind] for kind in standby) <= room:
        return scale, frozenset()
    ranks = {name: rank for rank, zones in enumerate(zone.priorities if zone else ()) for name in zones}
    order = {kind: (kind.is_outlier, ranks.get(kind.zone, 0)) for kind in standby if not kind.is_down}
    best = nsmallest(room, ((order[kind], name) for name, kind in kinds.items() if kind in order)) if room else ()
    return scale._replace(standby_weight=0), frozenset(name for _, name in best)


def _draws(balance: str) -> int:
    """Return how many servers an algorithm draws by weight, to take the least busy one; 0 if it draws none."""
    algorithm, _, argument = balance.removesuffix(")").partition("(")
    if algorithm == "random":
        return int(argument) if argument.isdecimal() else 2
    return 0 if algorithm in _IGNORING_WEIGHTS else 1


def _weighted(
    configured: Backend,
    last: Weights,
    names: Iterable[str],
    kinds: Mapping[str, _Kind],
    scale: _Scale,
    fallbacks: Container[str],
) -> tuple[Backend, Mapping[str, None]]:
    """Return the servers with their effective weights, and the parked ones, after a change of these alone."""
    wanted = configured.by_name
    known = last.backend.by_name
    changes = dict[str, Server]()
    gone = list[str]()
    parked = dict[str, None]()
    unparked = list[str]()
    for name in names:
        server = wanted.get(name)
        is_parked = False
        if server is not None:
            weighted = server.with_weight(1 if name in fallbacks else scale.weight_of(kinds[name]))
            is_parked = weighted.weight == 0 < server.weight
            if weighted != known.get(name):
                changes[name] = weighted
        elif name in known:
            gone.append(name)
        if is_parked and name not in last.parked:
            parked[name] = None
        elif not is_parked and name in last.parked:
            unparked.append(name)
    backend = last.backend.with_servers(dict(sorted(changes.items())), gone) if changes or gone else last.backend
    if backend.check_interval_factor != configured.check_interval_factor:
        backend = backend.with_factor(configured.check_interval_factor)
    return backend, with_changes(last.parked, parked, unparked)
