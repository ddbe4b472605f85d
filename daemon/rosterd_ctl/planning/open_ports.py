"""Warns of published ports that are open to everyone. Docker's rules come before those of a host's firewall. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project import units
from rosterd_ctl.project.model import Document, Kind, Project, Service

_ALL_ADDRESSES: Final = "0.0.0.0"  # noqa: S104  it binds nothing
_SHOWN_PORTS: Final = 3


def open_port_warnings(requested: Project, result: Project) -> Iterator[str]:
    """Yield a warning for each site, app and data service that publishes a port without an address.

    `result` is what runs after the release. It has the old ports of a service whose change is not applied.
    """
    for name, service in requested.services.items():
        if service.kind not in (Kind.SITE, Kind.DATA) and not units.sites_of(requested, service):
            continue
        if ports := _ports_at(service, ""):
            yield (
                f"{_describe(service, ports)}. Remove it from `ports`, or give it a private address, as in "
                f'"127.0.0.1:{_format(ports[0])}". If it is meant to be public, give it the address {_ALL_ADDRESSES}'
            )
            continue
        meant = {_format(port) for port in _ports_at(service, _ALL_ADDRESSES)}
        running = result.services.get(name, service)
        if ports := [port for port in _ports_at(running, "") if _format(port) not in meant]:
            yield f"{_describe(service, ports)}, until {rosterctl('deploy', name)} applies your change"


def _ports_at(service: Service, address: str) -> list[Document]:
    return [port for port in service.definition.get("ports", ()) if port.get("host_ip", "") == address]


def _describe(service: Service, ports: list[Document]) -> str:
    listed = ", ".join(_format(port).removeprefix(":") for port in ports[:_SHOWN_PORTS])
    if len(ports) > _SHOWN_PORTS:
        listed += f" and {len(ports) - _SHOWN_PORTS} more"
    subject = f"the port {listed}" if len(ports) == 1 else f"each of the ports {listed}"
    bypassed = "the host's firewall" if service.kind is Kind.DATA else "the host's firewall and the balancer's rules"
    return f"{service.name}: {subject} is open to everyone, past {bypassed}"


def _format(port: Document) -> str:
    """Return a port as Compose's short syntax has it after an address."""
    return f"{port.get('published', '')}:{port['target']}/{port.get('protocol', 'tcp')}".removesuffix("/tcp")
