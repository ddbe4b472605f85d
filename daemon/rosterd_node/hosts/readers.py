"""The addresses from which balancers read this host's list. No I/O.

Their requests to the containers take the same route, and the firewall admits only the address at which a balancer
gossips. Another address is reported and not admitted: it may be a gateway's, which strangers share.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rosterd_node.hosts.listing import LONG_POLL_S
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from collections.abc import Set as AbstractSet

GONE_AFTER_S = 2 * LONG_POLL_S
GOSSIP_WITHIN_S = 4.0
"""A new balancer may read the list before this host has heard of it."""


class Readers:
    """Times are monotonic."""

    def __init__(self) -> None:
        self._first_at: dict[str, float] = {}
        self._last_at: dict[str, float] = {}

    def note(self, address: str, now: float) -> None:
        self._last_at = {each: self._last_at[each] for each in self.addresses(now)}
        self._first_at = {each: self._first_at[each] for each in self._last_at}
        self._first_at.setdefault(address, now)
        self._last_at[address] = now

    def addresses(self, now: float) -> set[str]:
        return {address for address, at in self._last_at.items() if now < at + GONE_AFTER_S}

    def problem(self, balancers: AbstractSet[str], now: float) -> str:
        """Return a sentence if one of the balancers that gossip at these addresses comes from another; else nothing."""
        reading = self.addresses(now)
        strange = [each for each in reading - balancers if self._last_at[each] > self._first_at[each] + GOSSIP_WITHIN_S]
        unheard = balancers - reading
        if not strange or not unheard:
            return ""
        return other_source(" or ".join(sorted(unheard)), min(strange), "this host")


def other_source(balancer: str, source: str, host: str) -> str:
    return (
        f"the balancer at {balancer} reaches {host} from {source}, as through a VPN or NAT, "
        "and is not admitted to the containers: "
        f"if {source} is its own address, run `{advice.on_host('up', '--address', source)}` on the balancer's host; "
        "otherwise route between the hosts without NAT"
    )
