"""The port of a member's server in each service.

A node has one tag `port`, and may serve in several services, each at a port of its own. Rules, in this order:

- The tag `port.NAME` is the port in the service NAME.
- The tag `port` is the port in the first service, in the order of the settings, that the member matches, and in those
  with the same `services.port` as that one. So a service that is added at another port never gets the first one's.
- Any other service has its `services.port`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from rosterd.members.matching import Matching
from rosterd.model import Member
from rosterd.settings import ServiceSettings


class Ports:
    """The ports by these services and the tags of members."""

    def __init__(self, services: Iterable[ServiceSettings]) -> None:
        self.matching = Matching(services)
        self._are_alike = len({service.port for service in self.matching.services}) == 1

    def port_of(self, member: Member, service: ServiceSettings) -> int:
        """Return the port of the member's server in a service that it matches."""
        own = member.service_tags.get(service.name)
        if own is not None and own.port is not None:
            return own.port
        if member.port is None or self.owner_of_plain(member, service) is not None:
            return service.port
        return member.port

    def owner_of_plain(self, member: Member, service: ServiceSettings) -> ServiceSettings | None:
        """Return the service for which the tag `port` of the member is meant; None if it counts in this service."""
        if self._are_alike:
            return None
        first = self.matching.services_of(member.tags)[0]
        return None if first.port == service.port else first


def moved_servers(old: Ports, new: Ports, members: Iterable[Member]) -> str:
    """Return why an edit is rejected that changes the meaning of the tag `port` in another service; else nothing."""
    before = {each.name: each for each in old.matching.services}
    if _routing(old) == _routing(new):
        return ""
    moves = [
        (member, service, was, now)
        for member in members
        for service in new.matching.services_of(member.tags)
        if (known := before.get(service.name)) and known.port == service.port and known.matches(member.tags)
        if (was := old.port_of(member, known)) != (now := new.port_of(member, service))
    ]
    if not moves:
        return ""
    member, service, was, now = moves[0]
    more = f" (and {len(moves) - 1} more)" if moves[1:] else ""
    return (
        f"services: this edit would move {service.name}/{member.node}{more} from port {was} to {now}, because the tag "
        f"`port` counts for the first service that a member matches: give these members the tag "
        f"port.{service.name}={was}, then save the file again"
    )


def ambiguous_ports(services: Iterable[ServiceSettings]) -> Iterator[str]:
    """Yield a warning for each service in which the tag `port` counts for only some of the members."""
    earlier: list[ServiceSettings] = []
    for service in services:
        if not any(each.match.items() <= service.match.items() for each in earlier):
            for other in (each for each in earlier if each.port != service.port and _overlap(each, service)):
                yield (
                    f"services: in {service.name}, the tag `port` counts only for members that do not match "
                    f"{other.name}: give the members the tag port.{service.name}"
                )
                break
        earlier.append(service)


def _overlap(one: ServiceSettings, other: ServiceSettings) -> bool:
    shared = one.match.keys() & other.match.keys()
    return bool(shared) and all(one.match[tag] == other.match[tag] for tag in shared)


def _routing(ports: Ports) -> list[tuple[str, object, int]]:
    return [(each.name, each.match, each.port) for each in ports.matching.services]
