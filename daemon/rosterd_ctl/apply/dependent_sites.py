"""Decides which sites are judged when a worker is replaced. Pure.

A site may name its worker only in a file that rosterctl cannot read, such as a Caddyfile. So what the worker does
counts too: a site can use it only if it accepts connections, and may use it if it accepts them on a common network.
"""

from __future__ import annotations

from collections.abc import Callable

from rosterd_ctl.project.host_names import mentioned_hosts
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.remote.sockets import Listening


def possible_sites(project: Project, worker: Service) -> list[str]:
    """Return the sites that may use a worker, before it is known where that listens."""
    found = set()
    for listening in (Listening.ON_NETWORK, Listening.LOCALLY):
        found.update(dependent_sites(project, worker, listening))
    return sorted(found)


def dependent_sites(project: Project, worker: Service, listening: Listening) -> list[str]:
    """Return the sites that may send requests to a worker, also by way of other services."""
    if listening is Listening.NOWHERE:
        return []
    sites = []
    for site in filter(_gets_requests, project.services.values()):
        is_named = _leads_to(project, site, worker, _names)
        # With the site's own image, it is a background worker with a port for its metrics.
        runs_other_code = site.image.fingerprint != worker.image.fingerprint
        if is_named or (runs_other_code and _is_within_reach(project, site, worker, listening)):
            sites.append(site.name)
    return sites


def _gets_requests(service: Service) -> bool:
    return service.kind is Kind.SITE or (service.kind is Kind.DATA and has_route(service.labels))


def _is_within_reach(project: Project, site: Service, worker: Service, listening: Listening) -> bool:
    if listening is Listening.LOCALLY:  # a socket needs a common folder
        stores = {mount.store for mount in worker.mounts if mount.is_writable and mount.source}
        return any(mount.store in stores for mount in site.mounts)
    if listening is Listening.UNKNOWN and not worker.offered_ports:
        return False
    return _leads_to(project, site, worker, _can_connect)


def _leads_to(project: Project, site: Service, worker: Service, is_link: Callable[[Service, Service], bool]) -> bool:
    """Return whether a chain of links leads from a site to a worker. A migration passes no request on."""
    others = [service for service in project.services.values() if service.kind is not Kind.MIGRATION]
    reached = {site.name}
    pending = [site]
    while pending:
        user = pending.pop()
        for other in others:
            if other.name not in reached and is_link(user, other):
                reached.add(other.name)
                pending.append(other)
    return worker.name in reached


def _names(user: Service, other: Service) -> bool:
    """Return whether a service names another one: in `depends_on`, as an upstream, or in a variable or its command."""
    if user.uses(other.name) or other.name in user.attached_to:
        return True
    command = [*user.definition.get("entrypoint", ()), *user.definition.get("command", ())]
    return not mentioned_hosts(user.environment, command).isdisjoint(_host_names(other))


def _host_names(service: Service) -> set[str]:
    definition = service.definition
    names = [service.name, definition.get("container_name"), definition.get("hostname")]
    for network in definition.get("networks", {}).values():
        names += (network or {}).get("aliases", ())
    return {name.lower() for name in names if name}


def _can_connect(user: Service, other: Service) -> bool:
    if _names(user, other) or user.name in other.attached_to:
        return True
    return user.kind is not Kind.DATA and not user.networks.isdisjoint(other.networks)
