"""When a route passes to another service without `rosterd forget`. Pure.

- The owner has only ever failed its health check, or it was deleted from the Compose project of the successor.
- The successor has all protections of the owner.
- A member of the successor passes its health check, which `reconcile/checks/successor_checks` finds out.

A service that has never had a server keeps its routes: it may be closed for a protection that it cannot get.
"""

from collections.abc import Collection, Container, Iterator, Mapping
from dataclasses import dataclass, replace

from rosterd.members.hosts import project_of
from rosterd.model import ServerKey
from rosterd.services.declared.claims import Bid, Claim, Claims, History, Settlement, StoredClaim


@dataclass(frozen=True, slots=True)
class Handover:
    bid: Bid
    reason: str


def with_history(claims: Claims, served: Mapping[str, Collection[str]], answering: Mapping[ServerKey, bool]) -> Claims:
    """Return the claims after these results of health checks; the same object if they tell nothing new."""
    changed = {}
    for name, claim in claims.items():
        if claim.history is History.SERVED:
            continue
        results = {answering.get((name, server)) for server in served.get(name, ())}
        if True in results:
            changed[name] = replace(claim, history=History.SERVED)
        elif results == {False} and claim.history is History.UNTRIED:
            changed[name] = replace(claim, history=History.FAILED)
    return {**claims, **changed} if changed else claims


def possible_handovers(settlement: Settlement, deleted: Container[str], closed: Container[str]) -> Iterator[Handover]:
    """Yield the handovers that lack only the successor's health check. The `closed` services are in maintenance."""
    for bid in settlement.bids:
        owner = settlement.claims.get(bid.owner)
        successor = settlement.claims.get(bid.service)
        if owner is None or bid.owner in closed or (successor is not None and not successor.is_for(bid.request)):
            continue
        if bid.request.unmet or not bid.request.protection.covers(owner.protection):
            continue
        if owner.history is History.FAILED:
            yield Handover(bid, "it has never passed its health check")
        elif owner.history is History.SERVED and bid.owner in deleted and _is_same_project(owner, bid):
            yield Handover(bid, "it was removed from the same Compose project")


def _is_same_project(owner: StoredClaim, bid: Bid) -> bool:
    projects = set(map(project_of, owner.places))
    return bool(projects) and "" not in projects and projects == set(map(project_of, bid.share.places))


def handed_over(claims: Claims, bid: Bid) -> Claims:
    """Return the claims in which the owner has lost what the successor asks for, and keeps the rest."""
    after = dict(claims)
    request = bid.request
    owner = after.pop(bid.owner)
    hosts = {*(route.host for route in request.routes), *request.redirects.names}
    kept = tuple(
        each for each in owner.routes if each not in request.routes and each.host not in request.redirects.names
    )
    if kept:
        names = tuple(name for name in owner.redirects.names if name not in hosts)
        after[bid.owner] = replace(owner, routes=kept, redirects=owner.redirects._replace(names=names))
    # Free routes would go to the first role by name.
    if won := tuple(each for each in request.routes if each in owner.routes or each.host in owner.redirects.names):
        successor = after.get(bid.service) or replace(Claim.begun_by(request), part_of=bid.share.part_of)
        after[bid.service] = replace(
            successor, routes=successor.routes + won, protection=successor.protection | request.protection
        )
    return after
