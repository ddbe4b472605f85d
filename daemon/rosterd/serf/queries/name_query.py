"""The Serf query by which `rosterd-node join` asks who has a Serf name. No I/O.

The node cannot tell by itself: an agent does not learn of members that had failed before it joined.
The payload is the name. `rosterd_node/member/exact_name.py` reads the response.
"""

import ipaddress
import json
from collections.abc import Callable, Mapping

from rosterd.model import Entry, Status
from rosterd_node.member.exact_name import QUERY

__all__ = ["QUERY", "NameHolders"]


class NameHolders:
    """A member holds its name until it leaves, or until it has failed and an operator frees the name."""

    def __init__(self, entries: Callable[[], Mapping[str, Entry]]) -> None:
        self._entries = entries
        self._freed: dict[str, float] = {}
        """The freed names, each with the time of its member's failure: a later failure holds the name again."""

    def free(self, name: str) -> bool:
        """Free the name of a failed member, and return whether it was held."""
        holder = self._holder(name)
        if holder is None or holder.status not in (Status.FAILED, Status.UNSEEN):
            return False
        entries = self._entries()
        self._freed = {each: since for each, since in self._freed.items() if each in entries}
        self._freed[name] = holder.since
        return True

    async def answer(self, payload: bytes) -> bytes:
        """Return the status and the address of the name's holder; an empty object if the name is free."""
        holder = self._holder(payload.decode("ascii", "replace"))
        if holder is None or holder.record is None:
            return b"{}"
        status = Status.FAILED if holder.status is Status.UNSEEN else holder.status
        address = _as_serf_prints(holder.record.address)
        return json.dumps({"status": status.value, "address": address}).encode()

    def _holder(self, name: str) -> Entry | None:
        entry = self._entries().get(name)
        if entry is None or entry.status is Status.LEFT or self._freed.get(name) == entry.since:
            return None
        return entry


def _as_serf_prints(packed: bytes) -> str:
    try:
        address = ipaddress.ip_address(packed)
    except ValueError:
        return "an invalid address"
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped:
        return str(address.ipv4_mapped)
    return str(address)
