"""Checks the labels: whether they are valid, whose routes they claim, and whom they let in. Pure."""

from collections.abc import Iterator, Mapping

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.planning.protections import lost_protections
from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.model import Kind, Project, Service, project_index
from rosterd_ctl.remote.running import PROJECT, HostState
from rosterd_node.registrar import admission
from rosterd_node.registrar.findings import of_labels
from rosterd_node.registrar.labels import PREFIX
from rosterd_node.shared.tags import switch


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service in proposal.created:
        yield from _label_faults(proposal.project.name, service)
        yield from _shared_routes(proposal, service)
        yield from _lost_protections(proposal, service)
    for service, host in proposal.creations():
        yield from _routes_of_neighbours(service, host)


def routes_in(labels: Mapping[str, str]) -> set[str]:
    """Return the routes that a container needs for itself. With these labels it may share them, or have none."""
    if labels.keys() & {f"{PREFIX}{key}" for key in ("role", "canary", "enable")}:
        return set()
    return declared_routes(labels)


def declared_routes(labels: Mapping[str, str]) -> set[str]:
    names, paths = (labels.get(f"{PREFIX}{key}", "").replace(",", " ").split() for key in ("hosts", "paths"))
    return {f"{name}{path}" for name in names for path in paths or [""]}


def _label_faults(project: str, service: Service) -> Iterator[Finding]:
    """Yield what the registrar would refuse or log, and the slips for which a site would be missing or lack a name."""
    container = service.to_container(project)
    logged = list(of_labels(container, service.offered_ports))
    slips = [entry.reason for entry in logged if entry.event in ("label.misspelt", "label.split")]
    for error in slips or admission.objections(container, service.offered_ports):
        yield Finding(Check.BAD_LABEL, service.name, error)
    for entry in logged:
        yield Finding(Check.DOUBTFUL_LABEL, service.name, entry.reason)


def _routes_of_neighbours(service: Service, host: HostState) -> Iterator[Finding]:
    for other in host.neighbours:
        if other.is_running and (shared := routes_in(service.labels) & routes_in(other.labels)):
            fact = f"{other.labels.get(PROJECT, other.name)} on {host.name} serves {min(shared)} already"
            yield Finding(Check.TAKEN_ROUTE, service.name, fact, f"give this site another name in {PREFIX}hosts")


def _shared_routes(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield the routes that other services have too, as when they inherit the labels through a YAML anchor."""
    routes = _enabled_routes(service.labels)
    with_route = {name for route in routes for name in _services_by_route(proposal.project).get(route, ())}
    sharers = proposal.project.services_named(with_route - {service.name})
    names = ", ".join(sharer.name for sharer in sharers)
    remedy = f"give each service that is not the site `labels: []`, or the label {PREFIX}enable=false"
    for sharer in sharers:
        route = min(routes & _enabled_routes(sharer.labels))
        runs_once = Kind.MIGRATION in (service.kind, sharer.kind)
        is_shared_today = _running_routes(proposal, service) & _running_routes(proposal, sharer)
        check = Check.DOUBTFUL_LABEL if runs_once or is_shared_today else Check.TAKEN_ROUTE
        yield Finding(check, service.name, f"it shares the route {route} with {names}", remedy)


@project_index
def _services_by_route(project: Project) -> dict[str, list[str]]:
    return inverted({name: _enabled_routes(service.labels) for name, service in project.services.items()})


def _running_routes(proposal: Proposal, service: Service) -> set[str]:
    routes = set()
    for host in proposal.hosts_of(service):
        for container in host.running(service.name):
            routes |= _enabled_routes(container.labels)
    return routes


def _enabled_routes(labels: Mapping[str, str]) -> set[str]:
    """Return the routes of a container, unless its labels turn it off."""
    others = dict(labels)
    return set() if switch(others.pop(f"{PREFIX}enable", "true")) is False else routes_in(others)


def _lost_protections(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield how a service admits more clients than its containers, or than its last release if it has none."""
    earlier_labels = [container.labels for host in proposal.hosts for container in host.present(service.name)]
    if not earlier_labels and (released := proposal.released(service)):
        earlier_labels.append(released.labels)
    for labels in earlier_labels:
        for change in lost_protections(labels, service.labels):
            yield Finding(Check.LOST_PROTECTION, service.name, change)
