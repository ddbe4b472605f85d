"""Which role owns which route: the members as a source of services. Pure.

- A claim has one block, and all its routes are under that block. So a host is served only with its block's rules.
- A service has the union of its members' routes, and all their protections. A member whose protection conflicts with
  those that the service has is refused.
- A redirected name is claimed with all its paths.
- A route stays with its owner, apart from `handovers`. Of several roles that ask for a free one at once, the first by
  name gets it. Each of the `parts` of a role counts as a role here.
- Any other difference keeps the value that the service has, for as long as one member declares it. So a deploy changes
  it when the last old member has gone.
- A member that gets none of its routes is refused. If it has a server already, the service stays as it is meanwhile;
  the same holds for a server whose member is not known yet, as after a restart of the daemon.
- A role moves to another block only with all its servers, and leaves all its routes behind. Only a member that passes
  the `match` of the old block can move it.
- A service without members keeps its routes for `REMEMBER_S`, so that its requests reach no other application.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from enum import Enum
from functools import reduce
from operator import or_
from typing import Final

from rosterd.services.declared.blocks import NO_REDIRECTS, DeclaredService, Redirects
from rosterd.services.declared.declarers import NO_DEMAND, Declarers, Demand, Invalid, Offer, Share
from rosterd.services.declared.permits import MAX_ROUTES, Options, Permits, Request, options_of
from rosterd.services.declared.protections import NO_PROTECTION, Protection
from rosterd.services.routes import Route
from rosterd.services.table import Refusal, ServiceError, Source
from rosterd.values import as_clients_send
from rosterd_node.shared import advice
from rosterd_node.shared.declaration import DeclarationError, parse
from rosterd_node.shared.sites import names_in, tags_by_site

REMEMBER_S: Final = 86_400.0


class History(Enum):
    """The best result that the health checks of a service have ever had."""

    UNTRIED = "untried"
    FAILED = "failed"
    SERVED = "served"


@dataclass(frozen=True, slots=True)
class StoredClaim:
    """What outlives an edit and a restart. The oldest route is first: that host is the one of the health check."""

    routes: tuple[Route, ...]
    options: Options = ()
    vacant_since: float | None = None
    redirects: Redirects = NO_REDIRECTS
    site_of: str = ""
    protection: Protection = NO_PROTECTION
    history: History = History.SERVED
    part_of: str = ""
    places: frozenset[str] = frozenset()
    """Where its members run, or ran last."""


@dataclass(frozen=True, slots=True)
class Claim(StoredClaim):
    """What a role owns under the present settings: routes of the `[[declared]]` block with this number."""

    block: int = field(kw_only=True)
    strangers: frozenset[str] = frozenset()

    @classmethod
    def begun_by(cls, request: Request) -> Claim:
        return cls((), request.options, site_of=request.site_of, history=History.UNTRIED, block=request.block)

    @property
    def request(self) -> Request:
        return Request(
            self.block,
            self.routes,
            self.options,
            self.redirects,
            self.site_of,
            self.protection,
            part_of=self.part_of,
            strangers=self.strangers,
        )

    def is_for(self, request: Request) -> bool:
        """The role shop.admin and the site admin of the role shop have one name, and different members."""
        return (self.block, self.site_of) == (request.block, request.site_of)


Claims = Mapping[str, StoredClaim]

_Requests = Mapping[Offer, Request]
"""What the members of one role ask for, by their tags."""


@dataclass(frozen=True, slots=True)
class Objection:
    """Why the members with this offer get none of their routes or, unless it `is_total`, only some."""

    service: str
    offer: Offer
    refusal: Refusal
    is_total: bool = True


@dataclass(frozen=True, slots=True)
class Bid:
    """A request of a service that has a route of `owner` in it."""

    service: str
    offer: Offer
    request: Request
    share: Share
    owner: str


@dataclass(frozen=True, slots=True)
class Settlement:
    claims: Mapping[str, Claim]
    services: Mapping[str, DeclaredService]
    objections: tuple[Objection, ...] = ()
    unprotected: Mapping[str, Refusal] = field(default_factory=dict)
    """The services whose remembered protection the present settings cannot give."""
    bids: tuple[Bid, ...] = ()

    @property
    def expires_at(self) -> float | None:
        """When the first vacant service is forgotten."""
        times = (each.vacant_since + REMEMBER_S for each in self.claims.values() if each.vacant_since is not None)
        return min(times, default=None)

    def source(self, permits: Permits, declarers: Declarers) -> Source:
        errors = (*(self._error(each, declarers) for each in self.objections), *self._unknown_servers(declarers))
        ordered = tuple(sorted(errors, key=lambda error: (error.service, error.members)))
        return Source(tuple(self.services.values()), ordered, permits.fences)

    def _error(self, objection: Objection, declarers: Declarers) -> ServiceError:
        role = objection.service
        refusal = objection.refusal
        members = declarers.members_with(objection.offer)
        bars = objection.is_total and role in self.services
        spared = declarers.with_server(role, members)
        return ServiceError(
            role, members, refusal.reason, refusal.remedy, bars, spared, refusal.missing_sets, refusal.setting
        )

    def _unknown_servers(self, declarers: Declarers) -> Iterator[ServiceError]:
        """A server whose tags are not known may be the one that has asked for the protection."""
        for role, refusal in self.unprotected.items():
            if names := declarers.unknown_servers(role):
                missing = refusal.missing_sets
                yield ServiceError(role, names, refusal.reason, refusal.remedy, bars=True, missing_sets=missing)


NOTHING: Final = Settlement({}, {})


def settle(
    before: Claims, demands: Mapping[str, Demand], permits: Permits, now: float, last: Settlement = NOTHING
) -> Settlement:
    """Return the claims after these demands. `last`, by the same permits, has services that can be reused."""
    claims = {role: kept for role, stored in before.items() if (kept := _still_allowed(role, stored, permits, last))}
    while True:  # a route that one role gives up is free for the roles before it too
        turn = _Turn(claims, permits, now)
        for role in sorted(claims.keys() | demands.keys()):
            turn.settle(role, demands.get(role, NO_DEMAND))
        if turn.claims == claims:
            break
        claims = turn.claims
    services = {}
    unprotected = {}
    for role, claim in sorted(claims.items()):
        if _is_built(role, claim, last):
            services[role] = last.services[role]
        elif isinstance(service := permits.service(role, claim.request), DeclaredService):
            found = permits.protected(service, claim.protection)
            if isinstance(found, Refusal):
                services[role] = service
                unprotected[role] = found
            else:
                services[role] = found
    built = {role: claims[role] for role in services}
    return Settlement(built, services, tuple(turn.objections), unprotected, tuple(turn.bids))


def pending_options(claims: Claims, tags: Mapping[str, str]) -> Iterator[tuple[str, Options]]:
    """Yield the keys that a member declares for each service that keeps other ones for its older members."""
    for site in tags_by_site(tags):
        try:
            declaration = parse(tags, as_clients_send, site)
        except DeclarationError:
            continue
        if declaration is None:
            continue
        for name, claim in claims.items():
            if (claim.part_of or name) != declaration.role:
                continue
            is_stranger = isinstance(claim, Claim) and names_in(tags) in claim.strangers
            if not is_stranger and options_of(declaration) != claim.options:
                yield name, options_of(declaration)


def _is_built(role: str, claim: Claim, last: Settlement) -> bool:
    known = last.claims.get(role)
    return known is not None and role not in last.unprotected and (known is claim or known.request == claim.request)


def _still_allowed(role: str, stored: StoredClaim, permits: Permits, last: Settlement) -> Claim | None:
    """Return what is left of a claim under settings that may have been edited: the block of its oldest route."""
    if last.claims.get(role) is stored:
        return last.claims[role]
    by_block: dict[int, list[Route]] = {}
    for route in stored.routes:
        block = permits.block_of(route)
        if not isinstance(block, Refusal):
            by_block.setdefault(block, []).append(route)
    if not by_block or permits.refusal_of_role(role, stored.site_of or stored.part_of):
        return None
    block, routes = next(iter(by_block.items()))
    names = tuple(name for name in stored.redirects.names if permits.block_of(Route(name, "")) == block)
    redirects = Redirects(names, stored.redirects.to) if names else NO_REDIRECTS
    kept = {each.name: getattr(stored, each.name) for each in fields(StoredClaim)}
    claim = replace(Claim(**kept, block=block), routes=tuple(routes), redirects=redirects)
    if not _is_built(role, claim, last) and isinstance(permits.service(role, claim.request), Refusal):
        return replace(claim, options=())
    return claim


class _Owners:
    """Which role has which route, and which redirected name."""

    def __init__(self) -> None:
        self._of_routes: defaultdict[str, dict[str, str]] = defaultdict(dict)
        """By host and path."""
        self._of_redirects: dict[str, str] = {}

    def add(self, role: str, claim: Claim) -> None:
        for host, path in claim.routes:
            self._of_routes[host][path] = role
        self._of_redirects.update(dict.fromkeys(claim.redirects.names, role))

    def remove(self, claim: Claim) -> None:
        for host, path in claim.routes:
            self._of_routes[host].pop(path, None)
        for name in claim.redirects.names:
            self._of_redirects.pop(name, None)

    def of_route(self, route: Route) -> str | None:
        return self._of_routes[route.host].get(route.path) or self._of_redirects.get(route.host)

    def of_name(self, name: str) -> str | None:
        """Return a role that has the name, or any path of it."""
        return self._of_redirects.get(name) or min(self._of_routes[name].values(), default=None)


class _Turn:
    """Settles each role once. The role's own claim is released meanwhile, so every owner is another role."""

    def __init__(self, claims: Mapping[str, Claim], permits: Permits, now: float) -> None:
        self.claims = dict(claims)
        self.objections: list[Objection] = []
        self.bids: list[Bid] = []
        self._permits = permits
        self._now = now
        self._owners = _Owners()
        for role, claim in claims.items():
            self._owners.add(role, claim)
        self._sizes = Counter(claim.block for claim in claims.values())

    def settle(self, role: str, demand: Demand) -> None:
        old = self._release(role)
        if old is not None and old.strangers != demand.share.strangers:
            old = replace(old, strangers=demand.share.strangers)
        requests = self._allowed(role, demand, old)
        if requests:
            claim = self._claim_to_build_on(old, requests, demand)
            granted, refused = self._fitting(role, claim, requests, NO_PROTECTION)
            is_held = not demand.served <= granted.keys()
            if is_held:
                granted, refused = self._fitting(role, claim, requests, claim.protection)
            self.objections += refused
            self.objections += (Objection(role, offer, each.unmet) for offer, each in granted.items() if each.unmet)
            if granted:
                self._keep(role, _merged(claim, granted.values(), demand.share, is_held=is_held))
                return
        if old is not None:
            self._keep_without_grant(role, old, demand)

    def _release(self, role: str) -> Claim | None:
        claim = self.claims.pop(role, None)
        if claim is not None:
            self._sizes[claim.block] -= 1
            self._owners.remove(claim)
        return claim

    def _keep(self, role: str, claim: Claim) -> None:
        self.claims[role] = claim
        self._sizes[claim.block] += 1
        self._owners.add(role, claim)

    def _keep_without_grant(self, role: str, old: Claim, demand: Demand) -> None:
        if demand.has_servers:
            self._keep(role, replace(old, vacant_since=None))
        elif old.vacant_since is None:
            self._keep(role, replace(old, vacant_since=self._now))
        elif self._now < old.vacant_since + REMEMBER_S:
            self._keep(role, old)

    def _allowed(self, role: str, demand: Demand, old: Claim | None) -> _Requests:
        """Return the requests that the settings and the other roles allow, each with its free routes, in order."""
        requests: dict[Offer, Request] = {}
        part_of = old.part_of if old else demand.share.part_of
        for offer in demand.offers:
            request = self._judged(offer, part_of, demand.share)
            if isinstance(request, Request) and old is not None and demand.is_made_outside(old.block, offer):
                request = self._kept_role(role, old)
            if isinstance(request, Refusal):
                self.objections.append(Objection(role, offer, request))
                continue
            is_in_block = old is not None and old.block == request.block
            limit = self._permits.blocks[request.block].max_services
            if not is_in_block and self._sizes[request.block] >= limit:
                self.objections.append(Objection(role, offer, _block_is_full(limit)))
                continue
            free = self._free_part(role, offer, request, demand.share)
            if free.routes:
                requests[offer] = free
        return dict(sorted(requests.items(), key=lambda pair: repr(pair[1])))

    def _judged(self, offer: Offer, part_of: str, share: Share) -> Request | Refusal:
        if isinstance(offer, Invalid):
            return offer.refusal
        if part_of and offer.role != part_of:
            return Refusal(f"{offer.role} is the name of a site of the role {part_of}", "choose another role")
        request = self._permits.judge(offer)
        if isinstance(request, Refusal) or share.routes is None:
            return request
        routes = tuple(route for route in request.routes if route in share.routes)
        target = next((route for route in request.routes if route.host == request.redirects.to), None)
        names = tuple(name for name in request.redirects.names if target in routes and name not in share.other_hosts)
        return replace(request, routes=routes, redirects=Redirects(names, request.redirects.to))

    def _free_part(self, role: str, offer: Offer, request: Request, share: Share) -> Request:
        """Return the request without what other roles own, and object to the first of that."""
        owners = {route: self._owners.of_route(route) for route in request.routes}
        routes = tuple(route for route, owner in owners.items() if owner is None)
        of_names = {Route(name, ""): self._owners.of_name(name) for name in request.redirects.names}
        names = tuple(route.host for route, owner in of_names.items() if owner is None)
        others = sorted(set(filter(None, (owners | of_names).values())))
        self.bids += (Bid(role, offer, request, share, owner) for owner in others)
        for route, owner in (owners | of_names).items():
            if owner is not None:
                self.objections.append(
                    Objection(role, offer, self._conflict(route, owner, request), is_total=not routes)
                )
                return replace(request, routes=routes, redirects=Redirects(names, request.redirects.to))
        return request

    def _conflict(self, route: Route, owner: str, request: Request) -> Refusal:
        claim = self.claims[owner]
        if claim.vacant_since is not None:
            reason = f"{route} is kept for {owner}, which has no members"
            if not request.protection.covers(claim.protection):
                reason += ", and had a protection that this member lacks"
            return Refusal(reason, f"run `{advice.rosterd('forget', owner)}`")
        role = claim.site_of or claim.part_of or owner
        return Refusal(f"{route} already leads to {owner}", f"choose another one, or join it with role={role}")

    def _kept_role(self, role: str, claim: Claim) -> Refusal:
        """Return the refusal of a member that has the name of this service, and fails the `match` of its block."""
        required = " ".join(f"{tag}={value}" for tag, value in self._permits.blocks[claim.block].match.items())
        reason = f"{role} is kept for {claim.routes[0]}, whose [[declared]] block requires {required}"
        forget = f"run `{advice.rosterd('forget', role)}`"
        when = "once that site has no members" if claim.vacant_since is None else "if that site will not return"
        return Refusal(reason, f"choose another role, or {forget} {when}")

    def _claim_to_build_on(self, old: Claim | None, requests: _Requests, demand: Demand) -> Claim:
        """Choose the role's block: return its old claim, or an empty one under another block."""
        if old is None:
            return Claim.begun_by(next(iter(requests.values())))
        if any(map(old.is_for, requests.values())):
            return old
        for request in requests.values():
            moved = Claim.begun_by(request)
            granted, _ = self._fitting("", moved, requests, NO_PROTECTION)
            if demand.served <= granted.keys():
                return moved
        return old

    def _fitting(
        self, role: str, claim: Claim, requests: _Requests, protection: Protection
    ) -> tuple[_Requests, list[Objection]]:
        """Return the requests that a claim can take beside this protection, and the objections to the others."""
        granted: dict[Offer, Request] = {}
        refused = []
        claimed = {*claim.routes, *claim.redirects.names}
        newcomers_last = sorted(requests.items(), key=lambda pair: not claim.protection.covers(pair[1].protection))
        for offer, request in newcomers_last:
            with_request = claimed.union(request.routes, request.redirects.names)
            if refusal := _misfit(role, claim, request, len(with_request)) or self._clash(role, request, protection):
                refused.append(Objection(role, offer, refusal))
            else:
                granted[offer] = request
                claimed = with_request
                protection = protection | request.protection
        return granted, refused

    def _clash(self, role: str, request: Request, present: Protection) -> Refusal | None:
        if present.covers(request.protection):
            return None
        if (conflict := self._permits.conflict_in(request.block, present | request.protection)) is None:
            return None
        reason = f"its protection conflicts with that of the other members of {role}: {conflict.reason}"
        return Refusal(reason, "change it in steps that fit together, or stop the other members first")


def _misfit(role: str, claim: Claim, request: Request, routes: int) -> Refusal | None:
    if request.block != claim.block:
        return Refusal(f"the hosts of {role} are under another [[declared]] block", "choose another role")
    if request.site_of != claim.site_of:
        return Refusal(f"{role} is the name of a role, and of a further site of another role", "rename one of the two")
    if routes > MAX_ROUTES:
        return Refusal(f"{role} would have more than {MAX_ROUTES} routes", "use wildcards or shorter paths")
    return None


def _block_is_full(limit: int) -> Refusal:
    remedy = (
        f"raise declared.max_services, or remove a service without members with `{advice.rosterd('forget', 'NAME')}`"
    )
    return Refusal(f"its [[declared]] block has {limit} services, which is the limit", remedy)


def _merged(claim: Claim, granted: Collection[Request], share: Share, *, is_held: bool) -> Claim:
    """Return the claim with what its members ask for. While it `is_held`, it also keeps all that it has."""
    asked = dict.fromkeys(route for request in granted for route in request.routes)
    kept = dict.fromkeys(route for route in claim.routes if is_held or route in asked)
    routes = tuple(kept | asked)
    declared_options = [request.options for request in granted]
    options = claim.options if is_held or claim.options in declared_options else declared_options[0]
    parts = [claim.request, *granted] if is_held else granted
    protection = reduce(or_, (each.protection for each in parts))
    redirects = _merged_redirects([each.redirects for each in parts], claim.redirects.to, routes)
    places = claim.places | share.places if is_held else share.places
    return replace(
        claim,
        routes=routes,
        options=options,
        vacant_since=None,
        redirects=redirects,
        protection=protection,
        part_of=share.part_of,
        places=places,
        strangers=share.strangers,
    )


def _merged_redirects(asked: Collection[Redirects], present_target: str, routes: Iterable[Route]) -> Redirects:
    """A name that some member serves is not redirected, so a deploy that swaps two names makes no loop."""
    names = {name for each in asked for name in each.names} - {route.host for route in routes}
    if not names:
        return NO_REDIRECTS
    targets = [each.to for each in asked if each.names]
    return Redirects(tuple(sorted(names)), present_target if present_target in targets else targets[0])
