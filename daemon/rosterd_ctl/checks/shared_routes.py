"""Asks before a project joins another one's site, as staging does with the role of production. Pure.

Without a common role, a balancer refuses the second claim of a route. With one, it spreads the requests over both.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.routes import declared_routes
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Service
from rosterd_ctl.remote.serving import Serving
from rosterd_node.registrar.labels import PREFIX


@dataclass(frozen=True, slots=True)
class _Claim:
    """`routes` is empty for a service that the settings select by its role."""

    role: str
    routes: frozenset[str]

    @classmethod
    def of(cls, labels: Mapping[str, str], default_role: str) -> _Claim:
        return cls(labels.get(f"{PREFIX}role", default_role).strip(), frozenset(declared_routes(labels)))


def findings(proposal: Proposal, serving: Serving) -> Iterator[Finding]:
    earlier = list(_earlier_claims(proposal))
    for service in proposal.created:
        if has_route(service.labels):
            yield from _joined_sites(proposal, service, earlier, serving)


def _earlier_claims(proposal: Proposal) -> Iterator[_Claim]:
    """Yield what the project's containers and its current release have."""
    labelled: list[tuple[str, Mapping[str, str]]] = []
    labelled += [(name, service.labels) for name, service in proposal.history.services.items()]
    labelled += [(each.service, each.labels) for host in proposal.hosts for each in host.containers if each.is_running]
    for name, labels in labelled:
        if has_route(labels):
            yield _Claim.of(labels, f"{proposal.project.name}-{name}")


def _joined_sites(proposal: Proposal, service: Service, earlier: list[_Claim], serving: Serving) -> Iterator[Finding]:
    claim = _Claim.of(service.labels, f"{proposal.project.name}-{service.name}")
    with_role = [other for other in earlier if other.role == claim.role]
    new_routes = claim.routes.difference(*(other.routes for other in with_role))
    hosts = {host.name for host in proposal.hosts_of(service)}
    for stranger in serving.strangers:
        theirs = _Claim.of({f"{PREFIX}{key}": value for key, value in stranger.tags.items()}, "")
        if theirs.role != claim.role:
            continue
        # One role with different routes makes two sites only on different hosts.
        is_one_site = stranger.host in hosts or not claim.routes or not theirs.routes
        if shared := new_routes & theirs.routes:
            fact = f"it would get a part of the requests for {min(shared)}, which the project {stranger.project} serves"
        elif is_one_site and not with_role:
            fact = f"it would get a part of the requests of the project {stranger.project}, whose role it has"
        else:
            continue
        remedy = f"Give it another {PREFIX}role than {claim.role}, and host names of its own"
        yield Finding(Check.SHARED_ROUTE, service.name, fact, remedy)
