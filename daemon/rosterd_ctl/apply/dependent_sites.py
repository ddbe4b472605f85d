"""Decides which sites are judged when a worker is replaced. Pure.

A site may name its worker only in a file that rosterctl cannot read, such as a Caddyfile. So what the worker does
counts too: a site can use it only if it accepts connections, and may use it if it accepts them on a common network.
"""

from rosterd_ctl.project.graphs import inverted, reachable
from rosterd_ctl.project.host_names import mentioned_hosts
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Project, Service, project_index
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
    naming = reachable(_named_by(project), [worker.name])
    within_reach = _within_reach(project, worker, listening)
    sites = []
    for site in _with_requests(project):
        # With the site's own image, it is a background worker with a port for its metrics.
        runs_other_code = site.image.fingerprint != worker.image.fingerprint
        if site.name in naming or (runs_other_code and site.name in within_reach):
            sites.append(site.name)
    return sites


@project_index
def _with_requests(project: Project) -> list[Service]:
    return list(filter(_gets_requests, project.services.values()))


def _gets_requests(service: Service) -> bool:
    return service.kind is Kind.SITE or (service.kind is Kind.DATA and has_route(service.labels))


def _within_reach(project: Project, worker: Service, listening: Listening) -> set[str]:
    """Return names among which are all sites that could connect to a worker, also by way of others."""
    if listening is Listening.LOCALLY:  # a socket needs a common folder
        stores = {mount.store for mount in worker.mounts if mount.is_writable and mount.source}
        return {site.name for site in _with_requests(project) for mount in site.mounts if mount.store in stores}
    if listening is Listening.UNKNOWN and not worker.offered_ports:
        return set()
    return reachable(_possible_clients(project), [worker.name])


def _relays(project: Project) -> list[Service]:
    """Return the services that may pass a request on, which a migration does not."""
    return [service for service in project.services.values() if service.kind is not Kind.MIGRATION]


@project_index
def _named_by(project: Project) -> dict[str, list[str]]:
    """Return the services that name each one: in `depends_on`, as an upstream, or in a variable or their command."""
    by_host_name = inverted({service.name: _host_names(service) for service in _relays(project)})
    named = {}
    for user in _relays(project):
        command = [*user.definition.get("entrypoint", ()), *user.definition.get("command", ())]
        named[user.name] = user.attached_to | user.used_names
        for host_name in mentioned_hosts(user.environment, command):
            named[user.name].update(by_host_name.get(host_name, ()))
    return inverted(named)


@project_index
def _possible_clients(project: Project) -> dict[str, list[str]]:
    """Return what can connect to each service. A network is a node of its own, which spares a link for each pair."""
    clients: dict[str, list[str]] = {}
    for service in _relays(project):
        networks = [f"network {key}" for key in service.networks]
        clients[service.name] = [*_named_by(project).get(service.name, ()), *service.attached_to, *networks]
        if service.kind is not Kind.DATA:
            for network in networks:
                clients.setdefault(network, []).append(service.name)
    return clients


def _host_names(service: Service) -> set[str]:
    definition = service.definition
    names = [service.name, definition.get("container_name"), definition.get("hostname")]
    for network in definition.get("networks", {}).values():
        names += (network or {}).get("aliases", ())
    return {name.lower() for name in names if name}
