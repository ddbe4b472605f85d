"""The fixed limits of a balancer, so that a plan refuses what would fail only after the migrations. Pure.

The daemon's own constants would be slow to import. A test keeps these equal to them.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.project.model import Kind, Service
from rosterd_node.registrar.labels import PREFIX, labels_of, role_of
from rosterd_node.shared import declaration
from rosterd_node.shared.sites import tags_by_site

MAX_ROUTES: Final = 100
MAX_REPLICAS: Final = 64
MAX_TRIED_PATH: Final = 500


def findings(proposal: Proposal) -> Iterator[Finding]:
    """Yield each limit that a new container would exceed."""
    project = proposal.project.name
    for step in proposal.plan.all_steps:
        if step.action.keeps_container:
            continue
        service = step.service
        replicas = sum(step.replicas.values())
        if service.kind is Kind.SITE and replicas > MAX_REPLICAS:
            fact = f"it would have {replicas} containers, and a deploy switches at most {MAX_REPLICAS}"
            yield Finding(Check.OVER_LIMIT, service.name, fact, "lower its replicas")
        # Labels that have passed once may pass again, as when a service of the settings has the container's role.
        released = proposal.released(service)
        passed = set(_long_labels(project, released)) if released else set()
        yield from (finding for finding in _long_labels(project, service) if finding not in passed)


def _long_labels(project: str, service: Service) -> Iterator[Finding]:
    if service.kind is Kind.MIGRATION:
        return
    container = service.to_container(project)
    tags = labels_of(container) | {"role": role_of(container)}
    for site in tags_by_site(tags):
        routes = _count_routes(tags, site)
        if routes > MAX_ROUTES:
            label = f"{PREFIX}{site}.hosts" if site else f"{PREFIX}hosts"
            fact = f"{label} makes {routes} routes with its paths and redirects, and the limit is {MAX_ROUTES}"
            remedy = f"use a wildcard, or move some names to a further site, such as {PREFIX}more.hosts"
            yield Finding(Check.OVER_LIMIT, service.name, fact, remedy)
    longest = max(len(path.strip()) for path in tags.get("try", "").split(","))
    if service.kind is Kind.SITE and longest > MAX_TRIED_PATH:
        fact = f"a path in {PREFIX}try has {longest} characters, and the limit is {MAX_TRIED_PATH}"
        yield Finding(Check.OVER_LIMIT, service.name, fact, "shorten it")


def _count_routes(tags: Mapping[str, str], site: str) -> int:
    try:
        declared = declaration.parse(tags, site=site)
    except declaration.DeclarationError:  # that is a bad label
        return 0
    if declared is None:
        return 0
    return max(len(declared.hosts), 1) * max(len(declared.paths), 1) + len(declared.redirect_from)
