"""Ejection: a server that fails far more requests than its peers is on standby for a time, whatever its check says.

- Requests are counted in windows.
- A server is an outlier once `error_limit` of its requests, and at least `MIN_ERRORS`, are errors, unless its peers
  fail about as many: then the cause is the request, or something that all servers share.
- It is ejected for `FIRST_S`. The time doubles if that happens again within the time that it was out.
- At most `max_ejected_ratio` of the servers are ejected, the worst first, and never all.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from math import sqrt
from typing import Final

from rosterd.model.counters import NOTHING, Counters, Sample

WINDOW_S: Final = 10.0
MIN_ERRORS: Final = 5
FIRST_S: Final = 10.0
MAX_S: Final = 300.0

MIN_FACTOR: Final = 1.5
MIN_DEVIATIONS: Final = 3.0
"""An outlier's error ratio exceeds that of its peers by this factor, and by this many standard errors."""

MIN_PEER_TRAFFIC: Final = 0.1
"""Peers with less than this part of a server's requests, such as those on standby, are no basis for a comparison."""


@dataclass(frozen=True, slots=True)
class Ejection:
    lasts_s: float
    until: float
    error_ratio: float


@dataclass(frozen=True, slots=True)
class Outliers:
    window: Mapping[str, Counters] = field(default_factory=dict)
    """The counters at the beginning of the window."""
    window_at: float = 0.0
    ejections: Mapping[str, Ejection] = field(default_factory=dict)
    """Present and recent ejections."""
    out: Mapping[str, Ejection] = field(default_factory=dict)
    """Present ejections."""
    stand_ins: Sample = NOTHING
    """How the other servers did during the last ejection, for a server whose peers usually get no traffic."""
    stand_ins_at: float = 0.0


def outliers_after(
    last: Outliers, counters: Mapping[str, Counters], error_limit: float, max_ejected_ratio: float, now: float
) -> Outliers:
    """Return the outliers by the newest counters of all servers of a service."""
    ejections = {
        name: each for name, each in last.ejections.items() if name in counters and now < each.until + each.lasts_s
    }
    out = {name: each for name, each in ejections.items() if now < each.until}
    window = {name: last.window.get(name, each) for name, each in counters.items()}
    samples = {
        name: each.since(window[name]) for name, each in counters.items() if each != window[name] and name not in out
    }
    total = sum(each.total for each in samples.values())
    errors = sum(each.errors for each in samples.values())
    stand_ins, stand_ins_at = (Sample(total, errors), now) if out and total else (last.stand_ins, last.stand_ins_at)
    if now > stand_ins_at + MAX_S:
        stand_ins = NOTHING
    bad = [
        name
        for name, each in samples.items()
        if each.errors >= MIN_ERRORS
        and each.ratio >= error_limit
        and _stands_out(each, Sample(total - each.total, errors - each.errors), stand_ins)
    ]
    room = max(0, max_out(len(counters), max_ejected_ratio) - len(out))
    for name in sorted(bad, key=lambda name: (-samples[name].ratio, name))[:room]:
        lasts_s = min(MAX_S, 2 * ejections[name].lasts_s) if name in ejections else FIRST_S
        ejections[name] = out[name] = Ejection(lasts_s, now + lasts_s, samples[name].ratio)
    if now >= last.window_at + WINDOW_S:
        return Outliers(counters, now, ejections, out, stand_ins, stand_ins_at)
    window |= {name: counters[name] for name in out}
    return Outliers(window, last.window_at, ejections, out, stand_ins, stand_ins_at)


def _stands_out(server: Sample, peers: Sample, stand_ins: Sample) -> bool:
    """Return whether chance does not explain the server's errors, by a two-proportion z-test."""
    if peers.total < MIN_PEER_TRAFFIC * server.total:
        return server.ratio >= MIN_FACTOR * stand_ins.ratio
    if server.ratio < MIN_FACTOR * peers.ratio:
        return False
    pooled = (server.errors + peers.errors) / (server.total + peers.total)
    standard_error = sqrt(pooled * (1 - pooled) * (1 / server.total + 1 / peers.total))
    return server.ratio - peers.ratio >= MIN_DEVIATIONS * standard_error


def max_out(servers: int, max_ejected_ratio: float) -> int:
    """Return how many servers may be ejected: at least one of a few, and never all."""
    return min(servers - 1, max(1, int(servers * max_ejected_ratio)))
