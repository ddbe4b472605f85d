"""Members by the bytes that the agent has sent for them. No I/O, no clock.

A table of ten thousand members comes again and again, and nearly all of them are as they were. Bytes that are known are
not decoded again. The agent encodes the tags of a member in one of several orders, so all of them are kept, up to a
limit; they stand for one object, so that tables are compared fast.
"""

from typing import Final

from serf_rpc.values import Member

MAX_BYTES: Final = 8 * 1024 * 1024
"""Bytes that are kept. 10,000 members with a few tags each take 2 MB in one order."""


class SeenMembers:
    """The members that one connection has brought."""

    def __init__(self) -> None:
        self.by_bytes: dict[bytes, Member] = {}
        """What each encoded member is."""
        self._by_name: dict[bytes, Member] = {}
        self._bytes = 0

    def keep(self, raw: bytes, member: Member) -> Member:
        """Keep a member that was decoded from these bytes; return the same object as for equal ones before."""
        self._bytes += len(raw)
        if self._bytes > MAX_BYTES:
            self.by_bytes.clear()
            self._by_name.clear()
            self._bytes = len(raw)
        if (before := self._by_name.get(member.raw_name)) == member:
            member = before
        self._by_name[member.raw_name] = self.by_bytes[raw] = member
        return member
