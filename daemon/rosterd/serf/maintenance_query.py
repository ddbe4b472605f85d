"""The Serf query by which commands and balancers exchange the list of services in maintenance.

Query and response each carry their sender's whole list, and the later version wins. So one query serves to read the
list, to change it, and to catch up after an absence. Any member can send it, as any member can drain a node.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Final

from rosterd.serf.balancer_query import InvalidPayload

QUERY: Final = "rosterd-maintenance"

MAX_NAMES_BYTES: Final = 600
"""Serf limits a query and a response to 1,024 bytes."""

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


@dataclass(frozen=True, slots=True)
class Switches:
    """The services that commands have put into maintenance. `version` is the time of the last one, in Unix ms."""

    version: int = 0
    services: frozenset[str] = frozenset()

    def merged(self, other: Switches) -> Switches:
        """Return the later one. Two commands of the same version both count; one that ends a maintenance repeats."""
        if self.version != other.version:
            return self if self.version > other.version else other
        return Switches(self.version, self.services | other.services)

    def switched(self, service: str, *, on: bool, now_ms: int) -> Switches:
        """Return the next version, which is later even if this machine's clock is behind."""
        return Switches(max(self.version + 1, now_ms), self.services | {service} if on else self.services - {service})

    @property
    def fits(self) -> bool:
        return sum(len(name) + 3 for name in self.services) <= MAX_NAMES_BYTES


@dataclass(frozen=True, slots=True)
class Message:
    """A query may ask about a `service`. The response then has its `state` on that balancer, as one word."""

    switches: Switches
    service: str = ""
    state: str = ""


SERVING, CLOSED = "serving", "closed"
"""What HAProxy does with the requests of the service."""

BY_KEY, UNKNOWN, UNFIT, UNREACHABLE = "key", "unknown", "unfit", "unreachable"
"""The settings have `maintenance = true`; have no such service; it is a canary or TCP; HAProxy does not respond."""


def payload_of(message: Message) -> bytes:
    version, names = message.switches.version, sorted(message.switches.services)
    fields = {"at": version, "services": names, "service": message.service, "state": message.state}
    return json.dumps(fields, separators=(",", ":")).encode()


def message_in(payload: bytes) -> Message:
    """Raises InvalidPayload."""
    try:
        found = json.loads(payload)
    except (ValueError, RecursionError):
        raise InvalidPayload("it is not JSON") from None
    match found:
        case {"at": int(version), "services": list(names), "service": str(service), "state": str(state)}:
            words = (*names, *filter(None, (service, state)))
            if 0 <= version < 2**63 and all(isinstance(word, str) and NAME.fullmatch(word) for word in words):
                return Message(Switches(version, frozenset(names)), service, state)
    raise InvalidPayload("it has no valid list of services")
