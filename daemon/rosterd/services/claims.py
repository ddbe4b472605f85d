"""Which role owns which route: the members as a source of services. Pure.

- A service has the union of its members' routes.
- A route stays with its owner. Of several roles that ask for a free one at once, the first by name gets it.
- Any other difference keeps the value that the service has, for as long as one member declares it. So a deploy changes
  it when the last old member has gone.
- A member that gets none of its routes is refused. If it has a server already, the service stays as it is meanwhile;
  the same holds for a server whose member is not known yet, as after a restart of the daemon.
- A service without members keeps its routes for `REMEMBER_S`, so that its requests reach no other application.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from rosterd.services.blocks import DeclaredService
from rosterd.services.declarers import NO_DEMAND, Demand, Invalid, Offer
from rosterd.services.permits import MAX_ROUTES, Options, Permits, Refusal, Request, options_of
from rosterd.services.routes import Route
from rosterd.services.table import ServiceError, Source
from rosterd_node.declaration import DeclarationError, parse

REMEMBER_S: Final = 86_400.0


@dataclass(frozen=True, slots=True)
class Claim:
    """What a role owns. Its oldest route is first: that host is the one of its health check."""

    routes: tuple[Route, ...]
    options: Options = ()
    vacant_since: float | None = None


Claims = Mapping[str, Claim]


@dataclass(frozen=True, slots=True)
class Objection:
    offer: Offer
    refusal: Refusal
    is_total: bool = True


@dataclass(frozen=True, slots=True)
class Settlement:
    claims: Claims
    services: Mapping[str, DeclaredService]
    objections: tuple[Objection, ...] = ()

    @property
    def expires_at(self) -> float | None:
        """When the first vacant service is forgotten."""
        times = (each.vacant_since + REMEMBER_S for each in self.claims.values() if each.vacant_since is not None)
        return min(times, default=None)

    def source(self, permits: Permits, members_with: Callable[[Offer], tuple[str, ...]]) -> Source:
        errors = (
            ServiceError(
                each.offer.role,
                members_with(each.offer),
                each.refusal.reason,
                each.refusal.remedy,
                bars=each.is_total and each.offer.role in self.services,
            )
            for each in self.objections
        )
        ordered = tuple(sorted(errors, key=lambda error: (error.service, error.members)))
        return Source(tuple(self.services.values()), ordered, permits.fences)


NOTHING: Final = Settlement({}, {})


def settle(
    before: Claims, demands: Mapping[str, Demand], permits: Permits, now: float, last: Settlement = NOTHING
) -> Settlement:
    """Return the claims after these demands. `last`, by the same permits, has services that can be reused."""
    claims = {role: kept for role, claim in before.items() if (kept := _still_allowed(role, claim, permits, last))}
    while True:  # a route that one role gives up is free for the roles before it too
        turn = _Turn(claims, permits, now)
        for role in sorted(claims.keys() | demands.keys()):
            turn.settle(role, demands.get(role, NO_DEMAND))
        if turn.claims == claims:
            break
        claims = turn.claims
    services = {role: _service(role, claims[role], permits, last) for role in sorted(claims)}
    valid = {role: each for role, each in services.items() if isinstance(each, DeclaredService)}
    return Settlement({role: claims[role] for role in valid}, valid, tuple(turn.objections))


def pending_options(claims: Claims, tags: Mapping[str, str]) -> Options | None:
    """Return the keys that a member declares, if its service keeps other ones for its older members."""
    try:
        declaration = parse(tags)
    except DeclarationError:
        return None
    if declaration is None or (claim := claims.get(declaration.role)) is None:
        return None
    return None if options_of(declaration) == claim.options else options_of(declaration)


def _service(role: str, claim: Claim, permits: Permits, last: Settlement) -> DeclaredService | Refusal:
    known = last.claims.get(role)
    if known is not None and (known.routes, known.options) == (claim.routes, claim.options):
        return last.services[role]
    block = permits.block_of(claim.routes[0])
    return block if isinstance(block, Refusal) else permits.service(role, Request(block, claim.routes, claim.options))


def _still_allowed(role: str, claim: Claim, permits: Permits, last: Settlement) -> Claim | None:
    """Return what is left of a claim under settings that may have been edited since."""
    if last.claims.get(role) is claim:
        return claim
    blocks = {route: block for route in claim.routes if isinstance(block := permits.block_of(route), int)}
    if not blocks or permits.refusal_of_role(role):
        return None
    first = next(iter(blocks.values()))
    claim = replace(claim, routes=tuple(route for route, block in blocks.items() if block == first))
    return replace(claim, options=()) if isinstance(_service(role, claim, permits, last), Refusal) else claim


class _Turn:
    """Settles each role once."""

    def __init__(self, claims: Claims, permits: Permits, now: float) -> None:
        self.claims = dict(claims)
        self.objections: list[Objection] = []
        self._permits, self._now = permits, now
        self._owners = {route: role for role, claim in claims.items() for route in claim.routes}
        self._sizes = Counter(permits.block_of(claim.routes[0]) for claim in claims.values())

    def settle(self, role: str, demand: Demand) -> None:
        old = self._release(role)
        granted = self._granted(role, old, demand)
        is_held = not demand.served <= granted.keys()
        if granted:
            self._keep(role, _merged(old, granted.values(), is_held=is_held))
        elif old is not None and demand.has_servers:
            self._keep(role, replace(old, vacant_since=None))
        elif old is not None and old.vacant_since is None:
            self._keep(role, replace(old, vacant_since=self._now))
        elif old is not None and self._now < (old.vacant_since or 0.0) + REMEMBER_S:
            self._keep(role, old)

    def _release(self, role: str) -> Claim | None:
        if (claim := self.claims.pop(role, None)) is not None:
            self._sizes[self._permits.block_of(claim.routes[0])] -= 1
            for route in claim.routes:
                self._owners.pop(route, None)
        return claim

    def _keep(self, role: str, claim: Claim) -> None:
        self.claims[role] = claim
        self._sizes[self._permits.block_of(claim.routes[0])] += 1
        self._owners.update(dict.fromkeys(claim.routes, role))

    def _granted(self, role: str, old: Claim | None, demand: Demand) -> dict[Offer, Request]:
        """Return the offers that get some of their routes, each with these."""
        requests = self._allowed(demand.offers)
        present = self._permits.block_of(old.routes[0]) if old else None
        is_bound = present in {each.block for each in requests.values()} or not demand.served <= requests.keys()
        block = present if old and is_bound else None
        granted: dict[Offer, Request] = {}
        routes = set(old.routes if old else ())
        for offer, request in sorted(requests.items(), key=lambda pair: repr(pair[1])):
            free = tuple(route for route in request.routes if route not in self._owners)
            if refusal := self._obstacle(
                role, request, block, len(routes.union(free)), is_new=request.block != present
            ):
                self.objections.append(Objection(offer, refusal))
                continue
            if taken := [route for route in request.routes if route in self._owners]:
                self.objections.append(Objection(offer, self._conflict(taken[0]), is_total=not free))
            if free:
                block, granted[offer] = request.block, replace(request, routes=free)
                routes.update(free)
        return granted

    def _allowed(self, offers: Iterable[Offer]) -> dict[Offer, Request]:
        requests: dict[Offer, Request] = {}
        for offer in offers:
            if isinstance(offer, Invalid):
                self.objections.append(Objection(offer, Refusal(offer.reason, "")))
            elif isinstance(verdict := self._permits.judge(offer), Refusal):
                self.objections.append(Objection(offer, verdict))
            else:
                requests[offer] = verdict
        return requests

    def _obstacle(self, role: str, request: Request, block: object, routes: int, *, is_new: bool) -> Refusal | None:
        if block is not None and request.block != block:
            return Refusal(f"the hosts of {role} are under another [[declared]] block", "choose another role")
        if routes > MAX_ROUTES:
            return Refusal(f"{role} would have more than {MAX_ROUTES} routes", "use wildcards or shorter paths")
        limit = self._permits.blocks[request.block].max_services
        if is_new and self._sizes[request.block] >= limit:
            remedy = "raise declared.max_services, or remove a service without members with `rosterd forget NAME`"
            return Refusal(f"its [[declared]] block has {limit} services, which is the limit", remedy)
        return None

    def _conflict(self, route: Route) -> Refusal:
        owner = self._owners[route]
        if self.claims[owner].vacant_since is not None:
            return Refusal(f"{route} is kept for {owner}, which has no members", f"run `rosterd forget {owner}`")
        return Refusal(f"{route} already leads to {owner}", f"choose another one, or join it with role={owner}")


def _merged(old: Claim | None, granted: Iterable[Request], *, is_held: bool) -> Claim:
    requests = list(granted)
    routes = dict.fromkeys(route for each in requests for route in each.routes)
    if old is None:
        return Claim(tuple(routes), requests[0].options)
    kept = dict.fromkeys(route for route in old.routes if is_held or route in routes)
    keeps_options = is_held or any(each.options == old.options for each in requests)
    return Claim(tuple(kept | routes), old.options if keeps_options else requests[0].options)
