"""Keeps the member table between replies, and the names of members to read alone after a change. No I/O, no clock.

A table of ten thousand members takes a tenth of a second to decode, and most changes concern one of them, which the
agent's log names. Rules:

- A name in a log line is a reason to read that member, and nothing more. A line that does not clearly end with one
  plain name is a reason to read the whole table: names are free text, and may contain the text of another line.
- A member that has not changed is the same object as before, so that tables are compared fast.
- The agent's counters show whether the table can be complete.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from serf_rpc.log_lines import PLAIN_NAME, member_named
from serf_rpc.values import Member, Stats

MIN_MEMBERS: Final = 200
"""A smaller table is always read whole: that takes a thousandth of a second."""

MAX_NAMES: Final = 32
"""Members that are read in one request; the agent compares each name with each member."""


class KnownMembers:
    """The newest table, and the names of the members that have changed since."""

    def __init__(self) -> None:
        self._members: list[Member] = []
        """All members by name."""
        self._statuses: Counter[bytes] = Counter()
        self._changed: set[str] = set()
        self._asked: frozenset[str] = frozenset()

    @property
    def has_changed(self) -> bool:
        """Whether there is a member to read alone."""
        return bool(self._changed)

    @property
    def in_order(self) -> tuple[Member, ...]:
        """All members by name. The agent lists them in another order each time; equal tables should be equal values."""
        return tuple(self._members)

    def note_line(self, line: str) -> bool:
        """Note the member that a line of the agent's log is about; return False if the whole table has to be read."""
        if len(self._members) < MIN_MEMBERS or len(self._changed) >= MAX_NAMES:
            return False
        name = member_named(line)
        if name is None:
            return False
        self._changed.add(name)
        return True

    def pattern(self) -> str:
        """Return a regular expression of Go for the names of the changed members, which the caller requests now."""
        self._asked = frozenset(self._changed)
        self._changed = set()
        return f"(?:{'|'.join(sorted(name.replace('.', '[.]') for name in self._asked))})"

    def forget_changes(self) -> None:
        """Forget which members have changed, since the caller requests the whole table now."""
        self._changed = set()

    def take_all(self, members: Iterable[Member]) -> None:
        """Take the whole table."""
        known = {member.raw_name: member for member in self._members}
        found = {member.raw_name: member for member in members}
        if found == known:  # as most of the time
            return
        names = known if found.keys() == known.keys() else sorted(found)
        self._members = [old if (old := known.get(name)) == found[name] else found[name] for name in names]
        self._statuses = Counter(member.raw_status for member in self._members)

    def take_changed(self, members: Iterable[Member]) -> bool:
        """Take the requested members; return False if one of them is missing, such as one that Serf has reaped."""
        found = set()
        for member in members:
            found.add(member.name)
            place = bisect_left(self._members, member.raw_name, key=attrgetter("raw_name"))
            before = [each for each in self._members[place : place + 1] if each.raw_name == member.raw_name]
            self._members[place : place + len(before)] = [member]
            self._statuses[member.raw_status] += 1
            self._statuses.subtract(each.raw_status for each in before)
        return self._asked <= found

    def fits(self, stats: Stats) -> bool:
        """Return whether the agent counts as many members, failed ones and ones that have left as the table has."""
        counts = len(self._members), self._statuses[b"failed"], self._statuses[b"left"]
        return stats.counts == tuple(str(count).encode() for count in counts)

    def note_leaving(self) -> bool:
        """Note all leaving members; return False if the whole table has to be read.

        A member may refute that it leaves, and no log line of `ABOUT_MEMBERS` and no counter says so.
        """
        is_any = self._statuses[b"leaving"] > 0
        leaving = {member.name for member in self._members if member.raw_status == b"leaving"} if is_any else set()
        if len(leaving) >= MAX_NAMES or not all(map(PLAIN_NAME.fullmatch, leaving)):
            return False
        self._changed |= leaving
        return True

    def explains(self, stats: Stats) -> bool:
        """Return whether counters that moved shortly after a line are no reason to read a large table.

        Gossip moves the agent's clock some times for each change.
        """
        return len(self._members) >= MIN_MEMBERS and self.fits(stats)
