"""Zones: a service prefers the servers that share a tag with the balancer, and spills over to the others.

- While at least `spill_below` of the zone's weight serves, the other zones are on standby.
- Below that, each server of the zone keeps the load that it has at `spill_below`, and other zones get the rest: those
  of the first priority, and the next ones only where servers there would get more for their weight than here.
- The zone's weight is that of all its members, drained and failed ones included. A member that left does not count.
  For a zone without members, the first other zone that has some takes its place.
- Without `spill_priority`, zones are ordered by the median of Serf's round-trip times. These are noisy, so zones whose
  times do not clearly differ share a priority, and a time is replaced only by one that clearly differs. A zone whose
  time is not known yet is with the farthest ones.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from math import fsum, isclose
from typing import Final, TypeAlias

from rosterd.model import Entry, Member, Status

Priorities: TypeAlias = tuple[tuple[str, ...], ...]
"""Zones by priority, the first to get traffic first; those of one tuple have the same."""

MAX_NODES: Final = 10
"""Number of nodes of each zone that the agent is asked for. It knows the times of those alone that it has probed."""

_SAME_PRIORITY: Final = {"rel_tol": 0.35, "abs_tol": 0.010}
"""Round-trip times that do not differ by more, in seconds, are those of equally near zones."""

_SAME_TIME: Final = {"rel_tol": 0.2, "abs_tol": 0.005}
"""An estimate that does not differ by more from the last one is noise."""


@dataclass(frozen=True, slots=True)
class Zone:
    """The zone that a service prefers."""

    name: str
    serving_ratio: float
    """The part of the zone's weight that serves."""
    spilled_ratio: float
    """The part of the traffic that goes elsewhere because too little of the zone serves."""
    priorities: Priorities
    """The other zones, in the order in which they get traffic."""
    shares: Mapping[str, float]
    """The part of their weights that the servers of each zone have; 0 for a zone on standby."""


def zone_of(
    name: str, order: Priorities, members: Mapping[str, float], serving: Mapping[str, float], spill_below: float
) -> Zone:
    """Share the traffic between zones. `members` has the weight of every zone, `serving` the weight that serves."""
    priorities = priorities_among(members.keys() - {name}, order)
    shares = shares_of(((name,), *priorities), members, serving, spill_below)
    here = serving.get(name, 0.0)
    whole = members.get(name, 0.0)
    spilled = fsum(shares[zone] * weight for zone, weight in serving.items() if zone != name)
    return Zone(
        name=name,
        serving_ratio=min(1.0, here / whole) if whole else 0.0,
        spilled_ratio=spilled / (here + spilled) if spilled else 0.0,
        priorities=priorities,
        shares=shares,
    )


def shares_of(
    priorities: Priorities, members: Mapping[str, float], serving: Mapping[str, float], spill_below: float
) -> Mapping[str, float]:
    """Return the part of their weights that the servers of each zone get, 0 to 1.

    `priorities` begins with the balancer's own zone. `members` is the weight of each whole zone, `serving` that of its
    servers that serve.
    """
    shares: dict[str, float] = {}
    rest = 0.0
    is_served = False
    for zones in priorities:
        whole, here = (fsum(weights.get(zone, 0.0) for zone in zones) for weights in (members, serving))
        if not (rest or is_served):
            rest = max(whole, here) * spill_below
        share = min(rest, here) / here if here else float(rest > 0)
        shares |= dict.fromkeys(zones, share if is_served else 1.0)
        rest = max(0.0, rest - here)
        is_served = is_served or here > 0
    return shares


# --- the order of the other zones ---------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Distances:
    """The round-trip time to each zone, in seconds, where it is known, and the priorities that follow."""

    round_trips: Mapping[str, float] = field(default_factory=dict)
    priorities: Priorities = ()


def nodes_to_ask(entries: Iterable[Entry], tag: str, own: str) -> Mapping[str, list[str]]:
    """Return the Serf names of some alive members of each zone but the balancer's `own`; `tag` is that of the zones.

    A zone of which all members have failed has none, and is not forgotten.
    """
    nodes = dict[str, list[str]]()
    for entry in entries:
        if isinstance(entry.subject, Member) and (zone := entry.subject.tags.get(tag, own)) != own:
            names = nodes.setdefault(zone, [])
            if entry.status is Status.ALIVE and len(names) < MAX_NODES:
                names.append(entry.subject.name)
    return nodes


def distances_after(last: Distances, nodes: Mapping[str, Iterable[str]], round_trips: Mapping[str, float]) -> Distances:
    """Return the distances of the zones that have these `nodes`; `round_trips` has those of nodes that are known."""
    found = dict[str, float]()
    for zone, names in nodes.items():
        times = sorted(round_trips[name] for name in names if name in round_trips)
        before = last.round_trips.get(zone)
        now = times[len(times) // 2] if times else before
        if now is not None:
            found[zone] = now if before is None or not isclose(now, before, **_SAME_TIME) else before
    return Distances(found, _by_distance(nodes.keys(), found))


def _by_distance(zones: Collection[str], round_trips: Mapping[str, float]) -> Priorities:
    farthest = max(round_trips.values(), default=0.0)
    levels = list[list[str]]()
    nearest = 0.0
    for time, zone in sorted((round_trips.get(zone, farthest), zone) for zone in zones):
        if not levels or not isclose(time, nearest, **_SAME_PRIORITY):
            levels.append([])
            nearest = time
        levels[-1].append(zone)
    return tuple(map(tuple, levels))


def priorities_among(zones: Collection[str], order: Priorities) -> Priorities:
    """Return the priorities of these zones alone; those that the order lacks come last, together."""
    known = [tuple(zone for zone in level if zone in zones) for level in order]
    rest = set(zones).difference(*order)
    return tuple(level for level in (*known, tuple(sorted(rest))) if level)
