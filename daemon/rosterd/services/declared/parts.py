"""Divides a role whose containers declare different routes in different places. Pure.

A place is one Compose service on one host, so the two versions of a deploy share it. The routes that the same places
declare form one service. Usually that is all routes of a role. Otherwise the earlier site keeps the name of the role,
and each other one is a part, such as `shop-app-on-web2`.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, count
from typing import Final

from rosterd.model.memo import once_for_each
from rosterd.services.declared.claims import Claims, StoredClaim
from rosterd.services.declared.declarers import NO_DEMAND, Demand, Invalid, Origin, Share
from rosterd.services.declared.permits import Permits, Request
from rosterd.services.routes import Route
from rosterd.services.spec import ServiceSettings
from rosterd.services.table import ServiceTable
from rosterd_node.shared.tags import NAME

_MAX_ROLE: Final = 38
_MAX_HOST: Final = 16
"""With a number, the name of a part must be a valid name too."""


@dataclass(frozen=True, slots=True)
class _Site:
    """The routes that exactly these places declare, each with its members."""

    places: frozenset[str]
    declaring: Mapping[Route, Sequence[Origin]]

    @property
    def routes(self) -> frozenset[Route]:
        return frozenset(self.declaring)

    @property
    def origins(self) -> frozenset[Origin]:
        return frozenset(chain.from_iterable(self.declaring.values()))

    def only(self, routes: Collection[Route]) -> _Site:
        return _Site(self.places, {route: each for route, each in self.declaring.items() if route in routes})

    @property
    def beginning(self) -> tuple[float, str]:
        """When and where it first ran, which is the same on every balancer."""
        return min((each.since, each.place) for each in self.origins)


def parts_of(claims: Claims) -> dict[str, str]:
    """Return the role of each part."""
    return {name: claim.part_of for name, claim in claims.items() if claim.part_of}


def divide(
    claims: Claims, demands: Mapping[str, Demand], permits: Permits, closed: Collection[str] = ()
) -> tuple[Claims, Mapping[str, Demand]]:
    """Return the claims and the demands by service, for `settle`. The `closed` services are in maintenance."""
    division = _Division(claims, demands, permits, closed)
    parts = parts_of(claims)
    for role in sorted(demands.keys() - parts.keys()):
        division.divide(role, sorted(name for name, of in parts.items() if of == role))
    return division.claims, division.demands


def with_shared_maintenance(table: ServiceTable, claims: Claims, closed: Collection[str]) -> ServiceTable:
    """Return the table in which a part is closed too if its containers also serve a closed service of its role."""
    places = {
        (claims[name].part_of or name, place) for name in closed if name in claims for place in claims[name].places
    }
    if not places:
        return table

    def settled(service: ServiceSettings) -> ServiceSettings:
        claim = claims.get(service.name)
        if claim and service.name not in closed and any((claim.part_of, place) in places for place in claim.places):
            return _in_maintenance(service)
        return service

    return ServiceTable(tuple(replace(each, services=tuple(map(settled, each.services))) for each in table.sources))


@once_for_each
def _in_maintenance(service: ServiceSettings) -> ServiceSettings:
    return service.model_copy(update={"maintenance": True})


class _Division:
    def __init__(
        self, claims: Claims, demands: Mapping[str, Demand], permits: Permits, closed: Collection[str]
    ) -> None:
        self._closed = closed
        self.claims = dict(claims)
        self.demands = dict(demands)
        self._permits = permits

    def divide(self, role: str, parts: Sequence[str]) -> None:
        whole = self.demands[role]
        sites = _sites_of(whole.origins, self._permits)
        present = {place for site in sites for place in site.places}
        named = self._named(role, parts, sites, present)
        for name in parts:
            if name not in named:
                named |= _kept_apart(name, self.claims[name], named, is_closed=name in self._closed)
            if name not in named and self._is_replaced(self.claims[name], sites):
                del self.claims[name]  # its containers declare other routes now
        services = {role, *named, *(name for name in parts if name in self.claims)}
        if services == {role}:
            self.demands[role] = replace(whole, share=Share(places=frozenset(present)))
            return
        for name in services:
            self._give_share(name, role, whole, named)

    def _is_replaced(self, claim: StoredClaim, sites: Sequence[_Site]) -> bool:
        """True if each place of a service has a member that declares a site, and that the service's block admits."""
        block = self._permits.block_of(claim.routes[0])
        origins = chain.from_iterable(site.origins for site in sites)
        return claim.places <= {each.place for each in origins if block not in each.unmatched_blocks}

    def _named(
        self, role: str, parts: Sequence[str], sites: Sequence[_Site], present: Collection[str]
    ) -> dict[str, _Site]:
        named = {}
        unnamed = list(sites)
        for name in (role, *parts):
            if name in self.claims and (site := _continuation(self.claims[name], unnamed, present)):
                named[name] = site
                unnamed.remove(site)
        if unnamed and role not in self.claims:
            named[role] = _widest(unnamed)[0]
            unnamed.remove(named[role])
        for site in unnamed:
            named[self._new_name(role, site, named)] = site
        return named

    def _new_name(self, role: str, site: _Site, named: Collection[str]) -> str:
        _, place = site.beginning
        host = place.partition("/")[0][:_MAX_HOST]
        stem = f"{role[:_MAX_ROLE]}-on-{host if NAME.fullmatch(host) else 'machines'}"
        taken = {*named, *self.claims, *(name for name, demand in self.demands.items() if demand.offers)}
        names = chain([stem], (f"{stem}-{number}" for number in count(2)))
        return next(name for name in names if name not in taken and not self._permits.refusal_of_role(name))

    def _give_share(self, name: str, role: str, whole: Demand, named: Mapping[str, _Site]) -> None:
        own_names = {each.names for each in whole.origins if name in (_services_of(each, named) or [role])}
        offers = frozenset(each.offer for each in whole.origins if each.names in own_names)
        strangers = frozenset(each.names for each in whole.origins) - own_names
        elsewhere = {route for other, site in named.items() if other != name for route in site.routes}
        other_hosts = frozenset(route.host for route in elsewhere)
        share = Share(part_of="" if name == role else role, strangers=strangers, other_hosts=other_hosts)
        if site := named.get(name):
            share = replace(share, places=site.places, routes=site.routes)
        if (claim := self.claims.get(name)) and (site or not claim.places):
            self.claims[name] = _without(claim, elsewhere, other_hosts)
        demand = self.demands.get(name, NO_DEMAND)
        foreign = whole.offers - offers
        offers |= demand.offers - foreign
        served = demand.served - foreign
        origins = demand.origins | whole.origins
        self.demands[name] = replace(demand, offers=offers, served=served, origins=origins, share=share)


def _without(claim: StoredClaim, routes: Collection[Route], hosts: Collection[str]) -> StoredClaim:
    """A service would otherwise keep these for as long as one of its members is not known."""
    redirects = claim.redirects._replace(names=tuple(name for name in claim.redirects.names if name not in hosts))
    return replace(claim, routes=tuple(route for route in claim.routes if route not in routes), redirects=redirects)


def _sites_of(origins: Collection[Origin], permits: Permits) -> list[_Site]:
    """Return the sites of the declarations that the settings allow, the earliest first."""
    declaring = defaultdict[Route, list[Origin]](list)
    for origin in origins:
        if not isinstance(origin.offer, Invalid) and isinstance(request := permits.judge(origin.offer), Request):
            for route in request.routes:
                declaring[route].append(origin)
    by_places = defaultdict[frozenset[str], list[Route]](list)
    for route in sorted(declaring):
        by_places[frozenset(each.place for each in declaring[route])].append(route)
    sites = [_Site(places, {route: declaring[route] for route in routes}) for places, routes in by_places.items()]
    return sorted(sites, key=lambda site: site.beginning)


def _continuation(claim: StoredClaim, sites: Sequence[_Site], present: Collection[str]) -> _Site | None:
    """Return the site with the oldest route of a service; or else the one that has replaced it in all its places."""
    if not claim.places and not any(claim.routes[0] in site.routes for site in sites):
        # 0.4.0 has stored it, and may have merged the sites of several hosts. Machines are one site in any case.
        return next((site for site in sites if "" in site.places), None)
    if with_its_routes := [site for site in sites if not site.routes.isdisjoint(claim.routes)]:
        widest = _widest(with_its_routes)
        return next(site for route in claim.routes for site in widest if route in site.routes)
    if claim.places.issubset(present):
        return next((site for site in sites if site.places & claim.places), None)
    return None


def _kept_apart(part: str, claim: StoredClaim, named: Mapping[str, _Site], *, is_closed: bool) -> dict[str, _Site]:
    """Return a part and the rest of the site that has its routes now; nothing if the two may become one service.

    They may once further places have adopted these routes. It is not enough that those places are down, or that a
    deploy has begun there.
    """
    for name, site in named.items():
        own = site.only(claim.routes)
        rest = site.only(site.routes.difference(claim.routes))
        lacking = {each.place for each in site.origins - own.origins}
        is_being_adopted = bool(lacking) and lacking != site.places
        if own.routes and rest.routes and (is_closed or is_being_adopted or site.places <= claim.places):
            return {part: replace(own, places=claim.places), name: rest}
    return {}


def _widest(sites: Sequence[_Site]) -> list[_Site]:
    """Leave out the routes that only some replicas declare, such as the old ones at the end of a deploy."""
    return [site for site in sites if not any(site.places < other.places for other in sites)]


def _services_of(origin: Origin, named: Mapping[str, _Site]) -> list[str]:
    """A refused declaration belongs to no site. It counts beside members with the same names, or in the same place."""
    alike = [name for name, site in named.items() if any(each.names == origin.names for each in site.origins)]
    return alike or [name for name, site in named.items() if origin.place in site.places]
