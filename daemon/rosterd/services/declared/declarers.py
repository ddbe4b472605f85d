"""What the members of each role declare. Pure; only the members and services that have changed are visited.

A member counts while it is alive or still has a server, so that a route lasts as long as the traffic to it.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from rosterd.members.hosts import place_of
from rosterd.members.table import EMPTY, Table, changed_names
from rosterd.model import Entry, Member, Server, Status, members_of
from rosterd.model.layered import changed_keys
from rosterd.services.declared.permits import Permits
from rosterd.services.routes import Route
from rosterd.services.table import Refusal
from rosterd.values import as_clients_send
from rosterd_node.hosts.listing import SINCE
from rosterd_node.shared.declaration import Declaration, DeclarationError, parse
from rosterd_node.shared.sites import declares, further_sites, names_in, service_of


@dataclass(frozen=True, slots=True)
class Invalid:
    """Tags that are meant as a declaration, and do not parse or are not admitted."""

    role: str
    refusal: Refusal


Offer = Declaration | Invalid


class Origin(NamedTuple):
    """An offer with its member's place and `names_in`. `since` is when that host first ran the role; 0 if not known."""

    offer: Offer
    place: str
    names: str
    since: int
    unmatched_blocks: frozenset[int]
    """The numbers of the blocks whose `match` the member fails."""


@dataclass(frozen=True, slots=True)
class Share:
    """What `parts` gives one service of a role: these `routes` or all, and all members but the `strangers`."""

    part_of: str = ""
    places: frozenset[str] = frozenset()
    routes: frozenset[Route] | None = None
    strangers: frozenset[str] = frozenset()
    other_hosts: frozenset[str] = frozenset()
    """The other services of the role serve these names, so it does not redirect them."""


WHOLE = Share()


@dataclass(frozen=True, slots=True)
class Demand:
    """The members of one role. `served` are the offers of its servers, with None for a member that is not known."""

    offers: frozenset[Offer] = frozenset()
    served: frozenset[Offer | None] = frozenset()
    has_servers: bool = False
    origins: frozenset[Origin] = frozenset()
    share: Share = WHOLE

    def is_made_outside(self, block: int, offer: Offer) -> bool:
        """True if each member that makes this offer fails the `match` of the block with this number."""
        return all(block in each.unmatched_blocks for each in self.origins if each.offer == offer)


NO_DEMAND = Demand()


class Declarers:
    def __init__(self, permits: Permits | None = None) -> None:
        """Without `permits`, every block admits every member."""
        self._permits = permits
        self.demands: Mapping[str, Demand] = {}
        """By role. It stays the same object until a demand changes."""
        self._offers: dict[str, dict[str, Origin]] = {}
        """By role and member."""
        self._roles: dict[str, set[str]] = {}
        """By member. A further site counts as a role of its own."""
        self._parts: Mapping[str, str] = {}
        self._table = EMPTY
        self._served: Mapping[str, Mapping[str, Server]] = {}
        self._serving: dict[str, frozenset[str]] = {}
        """The cache of `_members_in`."""

    def _members_in(self, service: str) -> frozenset[str]:
        """Return the members that have a server in a service."""
        if service not in self._served:
            return frozenset()
        if service not in self._serving:
            self._serving[service] = members_of(self._served[service])
        return self._serving[service]

    def members_with(self, offer: Offer) -> tuple[str, ...]:
        return tuple(sorted(name for name, each in self._offers.get(offer.role, {}).items() if each.offer == offer))

    def with_server(self, role: str, members: Iterable[str]) -> frozenset[str]:
        return self._members_in(role).intersection(members)

    def unknown_servers(self, role: str) -> tuple[str, ...]:
        """Return the servers of a role whose members' tags are not known."""
        entries = self._table.entries
        others = self._members_in(role).difference(self._offers.get(role, ()))
        known = {name for name in others if name in entries and isinstance(entries[name].subject, Member)}
        return tuple(sorted(others - known))

    def follow(
        self,
        table: Table,
        served: Mapping[str, Mapping[str, Server]],
        declared: Container[str],
        parts: Mapping[str, str] | None = None,
    ) -> None:
        """Take the members, and the servers by service, of which those of the `declared` services count.

        `parts` has the role of each service that is a part of one.
        """
        changed = changed_names(self._table, table)
        roles = {role for name in changed for role in self._take(name, table.entries.get(name))}
        for service in served.keys() | self._served.keys() if changed or served is not self._served else ():
            lines = served.get(service, {})
            counts = service in declared or service in self.demands
            if counts and (lines is not self._served.get(service) or not self._members_in(service).isdisjoint(changed)):
                roles.add(service)
        known_parts = {**self._parts, **(parts or {})}
        roles.update(self._parts.keys() ^ (parts or {}).keys())
        roles.update([role for part, role in known_parts.items() if part in roles])
        roles.update([part for part, role in known_parts.items() if role in roles])
        for service in changed_keys(self._served, served):
            self._serving.pop(service, None)
        self._table = table
        self._served = served
        self._parts = parts or {}
        found = {role: self._demand_of(role) for role in roles}
        if any(demand != self.demands.get(role, NO_DEMAND) for role, demand in found.items()):
            self.demands = {role: each for role, each in {**self.demands, **found}.items() if each != NO_DEMAND}

    def _take(self, name: str, entry: Entry | None) -> set[str]:
        """Note a member's offers, and return the roles that this concerns."""
        before = self._roles.pop(name, set())
        for role in before:
            del self._offers[role][name]
        if entry is not None and isinstance(entry.subject, Member):
            for offer in self._screened_offers(entry.subject):
                self._offers.setdefault(offer.role, {})[name] = self._origin(offer, entry.subject)
                self._roles.setdefault(name, set()).add(offer.role)
        return before.union(self._roles.get(name, ()))

    def _screened_offers(self, member: Member) -> Iterator[Offer]:
        for offer in _offers_of(member):
            refusal = None
            if self._permits is not None and isinstance(offer, Declaration):
                refusal = self._permits.refusal_of_member(offer, member.tags)
            yield Invalid(offer.role, refusal) if refusal else offer

    def _origin(self, offer: Offer, member: Member) -> Origin:
        tag = member.tags.get(SINCE, "")[:12]
        since = int(tag) if tag.isdecimal() else 0
        blocks = self._permits.blocks if self._permits else ()
        unmatched = frozenset(number for number, block in enumerate(blocks) if not block.admits(member.tags))
        return Origin(offer, place_of(member), names_in(member.tags), since, unmatched)

    def _demand_of(self, role: str) -> Demand:
        self._drop_departed(role)
        origins = frozenset(self._offers.get(role, {}).values())
        lines = self._members_in(role)
        members = self._offers.get(self._parts.get(role, role), {})
        served: set[Offer | None] = {members[name].offer for name in lines if name in members}
        if self.unknown_servers(role):
            served.add(None)
        return Demand(frozenset(each.offer for each in origins), frozenset(served), bool(lines), origins)

    def _drop_departed(self, role: str) -> None:
        services = [role, *(part for part, of in self._parts.items() if of == role)]
        entries = self._table.entries
        offers = self._offers.pop(role, {})
        for name in offers.keys() - {name for service in services for name in self._members_in(service)}:
            if entries[name].status is not Status.ALIVE:
                del offers[name]
                self._roles[name].remove(role)
        if offers:
            self._offers[role] = offers


def _offers_of(member: Member) -> Iterator[Offer]:
    tags = member.tags
    for site in ("", *further_sites(tags)) if declares(tags) else ():
        try:
            yield from filter(None, [parse(tags, as_clients_send, site)])
        except DeclarationError as error:
            yield Invalid(service_of(tags, site)[:64], Refusal(str(error), ""))
