"""The fixed limits of a balancer, so that a plan refuses what would fail only after the migrations. Pure.

The daemon's own constants would be slow to import. A test keeps these equal to them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from rosterd_ctl.project.model import Kind, Service
from rosterd_node import declaration
from rosterd_node.registrar.labels import PREFIX, labels_of, role_of
from rosterd_node.sites import tags_by_site

MAX_ROUTES: Final = 100
MAX_REPLICAS: Final = 64
MAX_TRIED_PATH: Final = 500


def obstacles(project: str, service: Service, replicas: int, released: Service | None) -> Iterator[str]:
    """Yield each limit that a service exceeds. `replicas` is the sum over its hosts."""
    if service.kind is Kind.SITE and replicas > MAX_REPLICAS:
        yield f"it would have {replicas} containers, and a deploy switches at most {MAX_REPLICAS}: lower its replicas"
    # Labels that have passed once may pass again, as when a service of the settings has the container's role.
    passed = set(_label_obstacles(project, released)) if released else set()
    yield from (obstacle for obstacle in _label_obstacles(project, service) if obstacle not in passed)


def _label_obstacles(project: str, service: Service) -> Iterator[str]:
    if service.kind is Kind.MIGRATION:
        return
    container = service.to_container(project)
    tags = labels_of(container) | {"role": role_of(container)}
    for site in tags_by_site(tags):
        routes = _count_routes(tags, site)
        if routes > MAX_ROUTES:
            label = f"{PREFIX}{site}.hosts" if site else f"{PREFIX}hosts"
            yield (
                f"{label} makes {routes} routes with its paths and redirects, and the limit is {MAX_ROUTES}: "
                f"use a wildcard, or move some names to a further site, such as {PREFIX}more.hosts"
            )
    longest = max(len(path.strip()) for path in tags.get("try", "").split(","))
    if service.kind is Kind.SITE and longest > MAX_TRIED_PATH:
        yield f"a path in {PREFIX}try has {longest} characters, and the limit is {MAX_TRIED_PATH}: shorten it"


def _count_routes(tags: Mapping[str, str], site: str) -> int:
    try:
        declared = declaration.parse(tags, site=site)
    except declaration.DeclarationError:  # `checks.label_errors` reports it
        return 0
    if declared is None:
        return 0
    return max(len(declared.hosts), 1) * max(len(declared.paths), 1) + len(declared.redirect_from)
