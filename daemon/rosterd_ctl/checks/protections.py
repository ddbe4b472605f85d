"""Refuses a deploy that would leave a service more open than its file says. Pure."""

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.protections import lost_protections
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Port, Service
from rosterd_ctl.remote.running import Container
from rosterd_node.registrar.labels import PREFIX
from rosterd_node.shared.tag_names import is_on, protection_in_label


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service in proposal.project.services.values():
        yield from _below_deploy(service)
    staying = [each for each in proposal.project.services_of_kind(Kind.DATA) if each.name not in proposal.created_names]
    facts = [(service.name, fact) for service in staying for fact in _waiting_changes(proposal, service)]
    # A deploy that names only one of them would be refused for the others.
    names = dict.fromkeys([*proposal.request.named, *(name for name, _ in facts)])
    for name, fact in facts:
        yield Finding(Check.UNAPPLIED_PROTECTION, name, fact, f"run {rosterctl('deploy', *names)} first")


def _below_deploy(service: Service) -> Iterator[Finding]:
    """Yield the protections that lie only where Swarm has its labels."""
    for label, value in sorted(service.definition.get("deploy", {}).get("labels", {}).items()):
        if _is_protection(label, value) and is_on(value) and label not in service.labels:
            fact = f"{label} below deploy.labels has no effect, so the site would be open"
            yield Finding(Check.UNAPPLIED_PROTECTION, service.name, fact, f"move it to services.{service.name}.labels")


def _waiting_changes(proposal: Proposal, service: Service) -> Iterator[str]:
    """Yield how the file closes a data service further than its containers have it."""
    containers = [container for host in proposal.hosts for container in host.present(service.name)]
    if service.follows_list and any(has_route(each.labels) and _is_stricter(service, each) for each in containers):
        yield "its labels now admit fewer clients, but it is data, and would stay as open as it is"
    if not containers or not proposal.is_changed(service.name):
        return
    published = [port for container in containers for port in container.ports]
    numbers = {port.number for port in published if _is_closed(port, service.fixed_ports)}
    if released := proposal.released(service):
        numbers.update(port.number for port in _random_ports(released) if _is_closed(port, _random_ports(service)))
    for number in sorted(numbers):
        yield f"its port {number} is now removed or narrowed, but it is data, and would stay as open as it is"


def _is_stricter(service: Service, container: Container) -> bool:
    """Return whether a service's labels may keep out a client that its container admits."""
    if not has_route(service.labels) or any(lost_protections(before=service.labels, after=container.labels)):
        return True
    return any(
        _is_protection(label, service.labels[label]) for label in service.labels.keys() - container.labels.keys()
    )


def _is_protection(label: str, value: str) -> bool:
    return label.startswith(PREFIX) and bool(protection_in_label(label.removeprefix(PREFIX), value))


def _is_closed(port: Port, remaining: list[Port]) -> bool:
    """Return whether other machines can reach a port, and would not reach it among the `remaining` ones."""
    if port.address.startswith("127.") or port.address == "::1":
        return False
    same = [other for other in remaining if (other.number, other.protocol) == (port.number, port.protocol)]
    return not any(other.listens_at(port.address) for other in same)


def _random_ports(service: Service) -> list[Port]:
    """Return the ports whose number on the host Docker chooses, by their number in the container."""
    chosen = [port for port in service.definition.get("ports", ()) if not str(port.get("published")).isdigit()]
    return [Port(port.get("host_ip", ""), port["target"], port.get("protocol", "tcp")) for port in chosen]
