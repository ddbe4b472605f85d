"""Conflicts: one address and port is served once in a service, in whichever notation members give the address.

If several members claim it, these rules decide, in this order: a server that takes traffic before one that does not; an
alive member before a held one; the member that served there earliest (`endpoint_history.py`); the member that has it
now; the first name.

Across services, a reused address decides: the server of a member that is gone must not lead to another application.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd.members.denied_addresses import effective_address
from rosterd.members.table import Table
from rosterd.model import Address, Entry, Member, Server, Status
from rosterd.policy.candidate import Candidate
from rosterd.policy.endpoint_history import EndpointUses
from rosterd.policy.others import NO_OTHERS, Others, OthersConcerned
from rosterd.policy.ports import Ports
from rosterd.policy.taken import endpoint_of
from rosterd.settings import ServiceSettings

NEVER_SERVED: Final = 2**31
"""Rank of a server in a place in which it never served: after all servers that did."""


@dataclass(frozen=True, slots=True)
class Displaced:
    """A server that is not served because `by` has its address and port."""

    service: str
    name: str
    by: str


def one_per_endpoint(
    service: str,
    wanted: Sequence[Candidate],
    served: Mapping[str, Server],
    history: EndpointUses,
    others: Others = NO_OTHERS,
) -> tuple[list[Candidate], list[Displaced]]:
    """Return the candidates that serve, ordered by name, and those whose address and port another server has.

    A spare that loses its place is not reported: it would have been removed anyway. Raises `OthersConcerned` if one of
    the others is at the same place.
    """
    if others.number and any(others.have_place_of(each.server) for each in wanted):
        raise OthersConcerned
    if have_unique_endpoints([each.server for each in wanted]):
        return sorted(wanted, key=_name), []
    returning = {
        _place(candidate.server)
        for candidate in wanted
        if candidate.hold is None
        and candidate.server.weight > 0
        and _rank_in_history(service, candidate.server, history) < NEVER_SERVED
    }

    def rank(candidate: Candidate) -> tuple[bool, bool, bool, int, bool, str]:
        server = candidate.server
        line = served.get(server.name)
        holds_it = line is not None and line.endpoint == server.endpoint
        earlier = _rank_in_history(service, server, history)
        # A server without traffic displaces none with traffic. The first server of a place keeps it while it drains,
        # so that its address does not serve again under another name, unless an earlier server of the place is back.
        yields = server.weight == 0 and not (holds_it and earlier == 0 and _place(server) not in returning)
        return candidate.is_spare, yields, candidate.hold is not None, earlier, not holds_it, server.name

    owners: dict[tuple[Address, int], str] = {}
    winners: list[Candidate] = []
    losers: list[Displaced] = []
    for candidate in sorted(wanted, key=rank):
        name = candidate.server.name
        owner = owners.setdefault(_place(candidate.server), name)
        if owner == name:
            winners.append(candidate)
        elif not candidate.is_spare:
            losers.append(Displaced(service, name, owner))
    return sorted(winners, key=_name), losers


def without_replaced(
    service: ServiceSettings, wanted: Iterable[Candidate], table: Table, ports: Ports
) -> tuple[list[Candidate], list[Displaced]]:
    """Return the candidates without those whose address has passed to a member that does not serve there."""
    kept, losers = list[Candidate](), list[Displaced]()
    for candidate in wanted:
        server = candidate.server
        neighbours = (table.entries[name] for name in table.alive_at.get(server.address, ()) if name != server.name)
        old = table.entries[server.name]
        successor = min((new.name for new in neighbours if _replaces(new, old, service, server, ports)), default=None)
        if successor is None:
            kept.append(candidate)
        else:
            losers.append(Displaced(service.name, server.name, successor))
    return kept, losers


def _replaces(new: Entry, old: Entry, service: ServiceSettings, server: Server, ports: Ports) -> bool:
    """Return whether an alive member shows that the old member's application is no longer behind this server."""
    member, is_gone = new.subject, old.status is not Status.ALIVE
    # Two agents cannot share a gossip port, so the later one proves what Serf takes seconds to find out.
    is_later = is_gone or new.since > old.since
    has_its_agent = is_later and bool(new.record and old.record and new.record.port == old.record.port)
    if not isinstance(member, Member) or not (is_gone or has_its_agent):
        return False
    claims = {each.name: ports.port_of(member, each) for each in ports.matching.services_of(member.tags)}
    if claims.get(service.name) == server.port:
        return False  # `one_per_endpoint` decides between the two
    return (is_gone and server.port in claims.values()) or (has_its_agent and service.name not in claims)


def have_unique_endpoints(servers: Collection[Server]) -> bool:
    """Return whether no two servers have the same address and port."""
    return len(set(map(endpoint_of, servers))) == len(servers)


def _name(candidate: Candidate) -> str:
    return candidate.server.name


def _place(server: Server) -> tuple[Address, int]:
    """Return the address that requests to the server really reach, with its port."""
    return effective_address(server.address), server.port


def _rank_in_history(service: str, server: Server, history: EndpointUses) -> int:
    """Return how many other members served in the server's place before it did."""
    names = [use.name for use in history.get((service, server.address, server.port), ())]
    return names.index(server.name) if server.name in names else NEVER_SERVED
