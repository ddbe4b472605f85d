"""Checks the networks and the published ports. Pure."""

from collections.abc import Iterator
from typing import Final

from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.project import units
from rosterd_ctl.project.model import Document, Kind, Port, Project, Service
from rosterd_ctl.remote.running import HostState

_ALL_ADDRESSES: Final = "0.0.0.0"  # noqa: S104  it binds nothing
_ON_EVERY_HOST: Final = ("", _ALL_ADDRESSES, "::", "::1")
_BALANCER_PORTS: Final = (Port("", 80), Port("", 443))
_SHOWN_PORTS: Final = 3


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service, host in proposal.creations():
        yield from _network_conflicts(proposal.project, service, host)
        yield from _taken_ports(service, host)
        yield from _addresses_of_other_hosts(proposal, service, host)
    for service in proposal.project.services.values():
        if service.kind is not Kind.MIGRATION:
            yield from _open_ports(proposal, service)


def has_same_driver(defined: Document, present: Document) -> bool:
    """Return whether a host's network or volume has the driver and the options that the file gives it."""
    has_options = defined.get("driver_opts", {}).items() <= (present["Options"] or {}).items()
    return bool(has_options and defined.get("driver", present["Driver"]) == present["Driver"])


def _network_conflicts(project: Project, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the networks that a host lacks, or has with other settings."""
    for key in service.definition.get("networks", ()):
        network = project.networks[key]
        name = network["name"]
        present = host.networks.get(network["name"])
        if network.get("external"):
            if present is None:
                fact = f"{host.name} lacks the external network {name}"
                remedy = f"create it with {docker_on(host.url, 'network', 'create', name)}"
                yield Finding(Check.MISSING_NETWORK, service.name, fact, remedy)
        elif present is not None and not _is_same_network(network, present):
            fact = f"the network {name} has changed, and Docker cannot change one that is in use"
            yield Finding(Check.CHANGED_NETWORK, service.name, fact, "give it a new name")


def _is_same_network(network: Document, present: Document) -> bool:
    subnets = {each["subnet"] for each in network.get("ipam", {}).get("config", ()) if "subnet" in each}
    return (
        has_same_driver(network, present)
        and network.get("internal", False) == present["Internal"]
        and network.get("enable_ipv6", present["EnableIPv6"]) == present["EnableIPv6"]
        and subnets <= {each.get("Subnet") for each in present["IPAM"]["Config"] or ()}
    )


def _taken_ports(service: Service, host: HostState) -> Iterator[Finding]:
    if host.has_balancer and any(port.collides_with(own) for port in service.fixed_ports for own in _BALANCER_PORTS):
        fact = f"the balancer on {host.name} has the ports 80 and 443"
        yield Finding(Check.TAKEN_PORT, service.name, fact, "remove `ports`, since a site needs none")
    siblings = [holder for holder in host.holders_of("", service.fixed_ports) if holder.service != service.name]
    for port in service.fixed_ports:
        for other in (*host.neighbours, *siblings):
            if other.is_running and any(map(port.collides_with, other.ports)):
                fact = f"{other.name} on {host.name} has the port {port.number}"
                remedy = f"publish another port, or run {docker_on(host.url, 'stop', other.name)}"
                yield Finding(Check.TAKEN_PORT, service.name, fact, remedy)


def _addresses_of_other_hosts(proposal: Proposal, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the addresses in `ports` that a service takes along to a new host, where Docker may fail to bind them."""
    released = proposal.released(service)
    addresses = _host_addresses(service) - {host.address}
    if not released or not addresses or host.of(service.name) or host.name in proposal.history.hosts_of(service.name):
        return
    owners = {other.address: other.name for other in proposal.hosts}
    for address in sorted(addresses):
        if address in owners:
            fact = f"it would run on {host.name}, but `ports` has {address}, the address of {owners[address]}"
            yield Finding(Check.FOREIGN_ADDRESS, service.name, fact, f"write {host.address} there")
        elif address in _host_addresses(released):
            fact = f"it is new on {host.name}, and `ports` still has {address}"
            remedy = f"unless {host.name} has that address too, write one of its own, such as {host.address}"
            yield Finding(Check.MOVED_ADDRESS, service.name, fact, remedy)


def _host_addresses(service: Service) -> set[str]:
    """Return the addresses in `ports` that not every host has."""
    addresses = {port.get("host_ip", "") for port in service.definition.get("ports", ())}
    return {address for address in addresses if address not in _ON_EVERY_HOST and not address.startswith("127.")}


def _open_ports(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield the ports that are published without an address. Docker's rules come before those of a host's firewall."""
    if ports := _ports_at(service, ""):
        remedy = (
            f'Remove it from `ports`, or give it a private address, as in "127.0.0.1:{_format(ports[0])}". '
            f"If it is meant to be public, give it the address {_ALL_ADDRESSES}"
        )
        yield Finding(Check.OPEN_PORT, service.name, _describe_open(proposal.project, service, ports), remedy)
        return
    meant = {_format(port) for port in _ports_at(service, _ALL_ADDRESSES)}
    running = proposal.plan.result.services.get(service.name, service)
    if ports := [port for port in _ports_at(running, "") if _format(port) not in meant]:
        remedy = f"{rosterctl('deploy', service.name)} applies your change"
        yield Finding(Check.OPEN_PORT, service.name, _describe_open(proposal.project, service, ports), remedy)


def _ports_at(service: Service, address: str) -> list[Document]:
    return [port for port in service.definition.get("ports", ()) if port.get("host_ip", "") == address]


def _describe_open(project: Project, service: Service, ports: list[Document]) -> str:
    listed = first_of([_format(port).removeprefix(":") for port in ports], _SHOWN_PORTS)
    subject = f"the port {listed}" if len(ports) == 1 else f"each of the ports {listed}"
    bypassed = "the host's firewall"
    if service.kind is Kind.SITE or units.sites_of(project, service):
        bypassed += " and the balancer's rules"
    return f"{subject} is open to everyone, past {bypassed}"


def _format(port: Document) -> str:
    """Return a port as Compose's short syntax has it after an address."""
    return f"{port.get('published', '')}:{port['target']}/{port.get('protocol', 'tcp')}".removesuffix("/tcp")
