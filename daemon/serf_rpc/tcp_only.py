"""Finds the members that the agent reaches by TCP, but not by UDP. No I/O.

Such a member stays alive in the table, but gets no query. The agent probes one member a second, each of them once in a
round. It logs a probe that got a reply by TCP and none by UDP, which cannot happen with a member that is dead or gone.
One such line may be a lost packet or a busy machine, so only a series counts. A good probe is not logged, so a series
ends when its next line is overdue.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from serf_rpc.values import Member, Stats

PROBE_INTERVAL_S: Final = 1.0
"""That of Serf's default profile, `lan`."""

SLACK_S: Final = 5.0

PROBES_OF_ONE: Final = 3
"""Failed probes in a series after which a member counts."""

PROBES_OF_ANY: Final = 10
"""If nearly all of so many probes fail, their members count at once: a round of a large cluster takes hours."""


class _Series(NamedTuple):
    probes: int
    last_at: float


class TcpOnlyMembers:
    """The recent probes that only TCP has answered. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._series: dict[str, _Series] = {}
        self._latest: deque[tuple[float, str]] = deque(maxlen=PROBES_OF_ANY)

    def note(self, name: str, now: float) -> None:
        """Count a probe. Lines that come faster than probes are old ones, which the agent repeats for a new client."""
        if self._latest and now < self._latest[-1][0] + PROBE_INTERVAL_S / 2:
            return
        self._latest.append((now, name))
        earlier = self._series[name].probes if name in self._series else 0
        self._series[name] = _Series(earlier + 1, now)

    def among(self, members: Sequence[Member], stats: Stats, now: float) -> tuple[Member, ...]:
        """Return the alive members that UDP does not reach, and forget the series that have ended.

        `members` are ordered by name.
        """
        if not self._series:
            return ()
        # Each round has a new order, so a member may be the first of one round and the last of the next.
        longest_gap_s = 2 * _alive(members, stats) * PROBE_INTERVAL_S + SLACK_S
        self._series = {name: each for name, each in self._series.items() if now < each.last_at + longest_gap_s}
        names = {name for name, each in self._series.items() if each.probes >= PROBES_OF_ONE}
        if len(self._latest) == PROBES_OF_ANY and now < self._latest[0][0] + PROBES_OF_ANY * PROBE_INTERVAL_S + SLACK_S:
            names.update(name for _, name in self._latest)
        found = (_named(members, name.encode()) for name in sorted(names))
        return tuple(each for each in found if each is not None and each.status == "alive")


def _alive(members: Sequence[Member], stats: Stats) -> int:
    """Return the number of members that the agent probes, without visiting them."""
    failed_and_left = (int(count) for count in stats.counts[1:] if count.isdigit() and len(count) < 10)
    return len(members) - sum(failed_and_left)


def _named(members: Sequence[Member], name: bytes) -> Member | None:
    place = bisect_left(members, name, key=attrgetter("raw_name"))
    return members[place] if place < len(members) and members[place].raw_name == name else None
