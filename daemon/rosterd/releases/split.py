"""Makes a comparison of servers fair: each request that counts could have gone to either side. Pure.

Round robin is no fair split: a client that alternates two URLs sends each to one side. So the requests of a watched
service draw lots. Sticky clients cannot, and one of them may ask for failing pages all day. There, a request counts
only together with one for the same path on the other side. The template's fragment `split` has the keys of the map.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Final

from rosterd.model import ServerKey
from rosterd.model.counters import Reading, Sample, Tally, increases, total
from rosterd.services.route_map import LOTS, PATHS, SPLIT, USES
from rosterd.services.steering import NO_STEERING, Steering

TABLE: Final = "rosterd:paths"

MAX_LOTS: Final = 64
SPARE_LOTS: Final = 4
"""With more servers than lots, there are this many blanks for each server. The few requests that skip round robin then
still keep it out of step with any client."""

MAX_PATHS: Final = 2000
MAX_UNMATCHED: Final = 50

_OUTCOMES: Final = {"4": Sample(1, 0, 1), "5": Sample(1, 1)}
_SERVED: Final = Sample(1, 0)


def at_random(service: str, weights: Mapping[str, int]) -> Steering:
    """Return lots for the servers that take requests, in proportion to their weights.

    A lone server has lots too, so that a second one does not begin with round robin.
    """
    if not weights:
        return NO_STEERING
    names = sorted(weights)
    limits = list(accumulate(weights[name] for name in names))
    if len(names) <= MAX_LOTS:
        number = drawn_from = MAX_LOTS - MAX_LOTS % len(names)
    else:
        number = MAX_LOTS
        drawn_from = SPARE_LOTS * len(names)
    owners = (names[bisect_right(limits, (lot + 0.5) * limits[-1] / number)] for lot in range(number))
    lots = ((f"{lot}{SPLIT}/{service}", f"/{name}") for lot, name in enumerate(owners))
    return Steering(entries=(*lots, (f"{service}{LOTS}", f"{drawn_from}/"), (f"{USES}split", "/")))


def by_path(services: Collection[str]) -> Steering:
    """Return the entries by which HAProxy counts the responses of these services by path."""
    entries = [(f"{service}{PATHS}", "/") for service in sorted(services)]
    return Steering(entries=(*entries, (f"{USES}compared_paths", "/"))) if entries else NO_STEERING


@dataclass(slots=True)
class Responses:
    """What has ended between the last two readings: by server, and by the keys of the table of paths."""

    tally: Tally = field(default_factory=Tally)
    by_path: Mapping[str, int] | None = None
    """None if the template does not count by path."""
    _table: Mapping[str, int] = field(default_factory=dict)

    def take(self, reading: Reading) -> None:
        is_first = reading.pid != self.tally.pid
        table = reading.tables.get(TABLE)
        self.by_path = None if table is None else increases(table if is_first else self._table, table)
        self.tally = self.tally.after(reading.pid, reading.counters)
        self._table = table or {}

    def of(self, servers: Container[ServerKey]) -> Sample:
        return total(sample for key, sample in self.tally.ended.items() if key in servers)


@dataclass(slots=True)
class Pairs:
    """Pairs the requests of two sides of a sticky service by path. It remembers those that await their counterpart."""

    _unmatched: dict[str, tuple[deque[Sample], deque[Sample]]] = field(default_factory=dict)

    def sides(
        self, responses: Responses, new: Container[ServerKey], old: Container[ServerKey]
    ) -> tuple[Sample, Sample]:
        """Return the requests of the last reading that can be compared."""
        counted = responses.of(new), responses.of(old)
        if responses.by_path is None:
            return counted
        paths = set[str]()
        has_errors = False
        for key, number in responses.by_path.items():
            service, server, path, kind = key.split("/")
            if (service, server) in new or (service, server) in old:
                self._queues(path)[(service, server) in old].extend([_OUTCOMES.get(kind, _SERVED)] * number)
                paths.add(path)
                has_errors |= kind == "5"
        pairs = [pair for path in paths for pair in self._matched(path)]
        if not has_errors and any(side.errors for side in counted):
            return counted  # connections have broken, for which HAProxy counts no path
        return total(pair[0] for pair in pairs), total(pair[1] for pair in pairs)

    def _queues(self, path: str) -> tuple[deque[Sample], deque[Sample]]:
        queues = self._unmatched.pop(path, None) or (deque(maxlen=MAX_UNMATCHED), deque(maxlen=MAX_UNMATCHED))
        if len(self._unmatched) >= MAX_PATHS:
            del self._unmatched[next(iter(self._unmatched))]  # the one that was not asked for the longest
        self._unmatched[path] = queues
        return queues

    def _matched(self, path: str) -> list[tuple[Sample, Sample]]:
        new, old = self._unmatched.get(path, (deque(), deque()))
        return [(new.pop(), old.pop()) for _ in range(min(len(new), len(old)))]
