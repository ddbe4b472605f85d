"""Whether a service can connect to those that run on other hosts. Pure.

Docker's networks end at their host. So the name of such a service leads to its host, where its port is published.
"""

from collections.abc import Collection, Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project import guesses, units
from rosterd_ctl.project.model import Kind, Project, Service, project_index
from rosterd_ctl.remote.running import HostState


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service, host in proposal.creations():
        yield from _named_connections(proposal, service, host)
        yield from _likely_connections(proposal, service, host)
    yield from _connections_to_apps(proposal)


def _named_connections(proposal: Proposal, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the failing connections that the Compose file names."""
    definitions = proposal.definitions
    started = proposal.created_names
    for other in definitions.remote_needs(service, host):
        if other.kind is Kind.MIGRATION or (other.kind is Kind.WORKER and not other.offered_ports):
            continue  # nothing listens there, so this is only an order of starts
        if _port_remedy(definitions, other, started):
            yield from _if_unreachable(Check.UNREACHABLE_SERVICE, definitions, service, host, other, started)


def _likely_connections(proposal: Proposal, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the connections that would fail, although the file names none. An app may have them in its source."""
    definitions = proposal.definitions
    started = proposal.created_names
    for other in definitions.remote_peers(service, host, _likely_peers(proposal.project, service)):
        if not _is_front_of(proposal.project, service, other):
            yield from _if_unreachable(Check.UNREACHABLE_PEER, definitions, service, host, other, started)


def _connections_to_apps(proposal: Proposal) -> Iterator[Finding]:
    """Yield each site that cannot reach its app from one of its hosts. Requests fail there, even if nothing changes."""
    definitions = proposal.definitions
    project = proposal.project
    started = {step.service.name for step in proposal.plan.all_steps}
    for site in project.services_of_kind(Kind.SITE):
        for host in proposal.hosts_of(site):
            for other in definitions.remote_peers(site, host, _likely_peers(project, site)):
                if _is_front_of(project, site, other):
                    yield from _if_unreachable(Check.UNREACHABLE_APP, definitions, site, host, other, started)


def _is_front_of(project: Project, site: Service, other: Service) -> bool:
    return site.name in _fronts(project)[other.name]


@project_index
def _fronts(project: Project) -> dict[str, set[str]]:
    """Return the sites whose app each service is, or may be."""
    return {
        name: {*guesses.sites_in_front(project, service), *guesses.possible_fronts(project, service)}
        for name, service in project.services.items()
    }


def _likely_peers(project: Project, service: Service) -> set[str]:
    """Return the services to which this one is likely to connect."""
    peers = {app.name for app in units.apps_of(project, service)}
    peers.update(other.name for other in project.services_named(service.used_names) if other.offered_ports)
    return peers if service.kind is Kind.DATA else peers | _servers(project)


@project_index
def _servers(project: Project) -> set[str]:
    """Return the services to which an app may connect without naming them in the file."""
    servers = set()
    for name, service in project.services.items():
        # A worker has the ports of the image that it shares with a site, but does not listen on them.
        if service.kind is Kind.DATA or (service.offered_ports and not guesses.runs_site_code(project, service)):
            servers.add(name)
    return servers


def _if_unreachable(
    check: Check, definitions: Definitions, service: Service, host: HostState, other: Service, started: Collection[str]
) -> Iterator[Finding]:
    """Yield a finding if a service on this host cannot reach another one."""
    project = definitions.project
    remedies = []
    if remedy := _port_remedy(definitions, other, started):
        remedies.append(remedy)
    for end in (service, other):
        networks = [project.networks[key] for key in end.definition.get("networks", ())]
        if networks and all(network.get("internal") for network in networks):
            remedies.append(f"add {end.name} to a network that is not `internal`")
    if not remedies:
        return
    there = definitions.placement.hosts[other.name][0]
    fact = f"on {host.name} it cannot reach {other.name}, which runs on {there.name}"
    remedy = ", and ".join(remedies)
    is_its_app = other in units.apps_of(project, service)
    if is_its_app and not other.hosts and not project.data_of(other):
        remedy += f". To run {other.name} on each host of the site instead, give it `x-rosterd: {{kind: app}}`"
    elif is_its_app:
        remedy += f". Or keep {service.name} beside its app, with `x-rosterd: {{hosts: [{there.url}]}}`"
    yield Finding(check, service.name, fact, remedy)


def _port_remedy(definitions: Definitions, other: Service, started: Collection[str]) -> str:
    """Return what a service needs so that other hosts reach its port; empty if nothing."""
    there = definitions.placement.hosts[other.name][0]
    applied = [port for container in there.present(other.name) for port in container.ports]
    if not other.publishes_at(there.address):
        number = next(iter(other.offered_ports), "PORT")
        return f'give {other.name} `ports: ["{there.address}:{number}:{number}"]`, if that is private'
    if other.renumbers_ports:
        return f"let {other.name} listen on the port that it publishes, and write that number on both sides"
    if other.name not in started and not any(port.listens_at(there.address) for port in applied):
        return f"run {rosterctl('deploy', other.name)} first, which restarts it with its published port"
    return ""
