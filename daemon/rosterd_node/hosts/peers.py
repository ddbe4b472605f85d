"""The other hosts and the balancers, as a host remembers them from gossip. No I/O.

An agent that has just started lists only itself, and Serf forgets a member some time after it has left or failed. A
balancer may serve all the while. So a peer is kept until this agent has run for `KEPT_S` without seeing it listed.
A balancer that has left may be restarting, and counts for `RESTART_S`. After that its address may be a stranger's.
"""

from __future__ import annotations

from ipaddress import IPv4Address
from typing import TYPE_CHECKING

from rosterd_node.hosts.listing import HOST as HOST_TAG
from rosterd_node.hosts.listing import LIST_PORT
from rosterd_node.shared import advice
from rosterd_node.shared.endpoints import split_endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from rosterd_node.member.membership import Member

KEPT_S = 3600.0
RESTART_S = 60.0

BALANCER = "balancer"
HOST = "host"
FORMER_BALANCER = "former balancer"


class Peers:
    """`kinds` has the kind of the peer at each gossip endpoint. Times are monotonic."""

    def __init__(self, kinds: Mapping[str, str], now: float) -> None:
        self.kinds = dict(kinds)
        self._seen_at = dict.fromkeys(kinds, now)
        self._left_at: dict[str, float] = {}

    def see(self, members: Iterable[Member], now: float) -> None:
        # Each start of an agent is a new member at the same endpoint.
        ranked = sorted(members, key=lambda member: (member.is_alive, member.status == "failed"))
        latest = {member.endpoint: member for member in ranked if _is_ipv4(member.endpoint)}
        left = (endpoint for endpoint, member in latest.items() if member.status in {"leaving", "left"})
        self._left_at = {endpoint: self._left_at.get(endpoint, now) for endpoint in left}
        for endpoint, member in latest.items():
            if kind := self._kind_of(member, now):
                self.kinds[endpoint] = kind
                self._seen_at[endpoint] = now
            else:
                self.kinds.pop(endpoint, None)
        self.kinds = {endpoint: kind for endpoint, kind in self.kinds.items() if now < self._seen_at[endpoint] + KEPT_S}
        self._seen_at = {endpoint: self._seen_at[endpoint] for endpoint in self.kinds}

    def _kind_of(self, member: Member, now: float) -> str:
        if not member.is_balancer:
            return HOST if LIST_PORT in member.tags else ""
        if member.endpoint not in self._left_at:
            return BALANCER
        may_restart = self.kinds.get(member.endpoint) == BALANCER and now < self._left_at[member.endpoint] + RESTART_S
        return BALANCER if may_restart else FORMER_BALANCER

    def addresses(self, kind: str) -> set[str]:
        return {split_endpoint(endpoint, 0)[0] for endpoint, each in self.kinds.items() if each == kind}

    def are_all_at(self, address: str) -> bool:
        return all(split_endpoint(endpoint, 0)[0] == address for endpoint in self.kinds)


def failed_hosts(members: Collection[Member]) -> set[str]:
    """Return the addresses of the hosts whose agent has failed, and has not restarted."""
    hosts = [member for member in members if LIST_PORT in member.tags and _is_ipv4(member.endpoint)]
    failed = {member.endpoint for member in hosts if member.status == "failed"}
    alive = {member.endpoint for member in hosts if member.is_alive}
    return {split_endpoint(endpoint, 0)[0] for endpoint in failed - alive}


def twin_problem(members: Iterable[Member], name: str, address: str) -> str:
    """Return a sentence if another host has this one's name. A join cannot see a host whose agent is restarting."""
    namesakes = (member for member in members if member.is_alive and member.tags.get(HOST_TAG) == name)
    others = {split_endpoint(member.endpoint, 0)[0] for member in namesakes} - {address}
    if not others:
        return ""
    return (
        f"this host at {address} shares its name with the one at {min(others)}, so commands cannot tell them "
        f"apart: on the newer one, run `{advice.on_host('leave')}`, and join with another --name"
    )


def _is_ipv4(endpoint: str) -> bool:
    try:
        IPv4Address(split_endpoint(endpoint, 0)[0])
    except ValueError:
        return False
    return True
