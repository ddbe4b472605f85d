"""Finds the members whose plain tag `port` sends one service's requests to the port of another. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from rosterd.model import Member
from rosterd.policy.candidates import Ports
from rosterd.settings import ServiceSettings
from rosterd_node.shared.tags import REGISTRAR


class WrongPort(NamedTuple):
    """The settings give `service` a port, but the member's server has the port of `owner`."""

    service: ServiceSettings
    owner: ServiceSettings
    is_container: bool

    @property
    def text(self) -> str:
        name = self.service.name
        key = f"the label rosterd.port.{name}" if self.is_container else f"the tag port.{name}"
        return (
            f"the tag port={self.owner.port} sends the requests of {name} to the port of {self.owner.name}, although "
            f"its settings have port = {self.service.port}: set {key}={self.service.port}, or {self.owner.port} "
            "if that port is meant"
        )


def wrong_ports(member: Member, ports: Ports) -> Iterator[WrongPort]:
    """Yield each of the member's services whose written port the tag replaces with that of another one."""
    if member.port is None:
        return
    matched = ports.matching.services_of(member.tags)
    at_the_tag = [each for each in matched if ports.port_of(member, each) == member.port]
    owner = next((each for each in at_the_tag if each.port == member.port), None)
    if owner is None:
        return
    for service in at_the_tag:
        is_written = service.source != "declared" and "port" in service.model_fields_set
        if is_written and service.port != member.port and f"port.{service.name}" not in member.tags:
            yield WrongPort(service, owner, is_container=REGISTRAR in member.tags)
