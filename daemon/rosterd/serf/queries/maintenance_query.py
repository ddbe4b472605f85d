"""The Serf query by which commands and balancers exchange the list of services in maintenance.

Query and response each carry their sender's whole list, and the later version wins. So one query serves to read the
list, to change it, and to catch up after an absence. Any member can send it, as any member can drain a node.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Final

from rosterd.serf.queries.balancer_query import InvalidPayload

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
        """Return the later list, or the union of two lists of the same version.

        The union may undo a command that ended a maintenance at the same moment. That command then repeats its change.
        """
        if self.version != other.version:
            return self if self.version > other.version else other
        return Switches(self.version, self.services | other.services)

    def switched(self, service: str, *, on: bool, now_ms: int) -> Switches:
        """Return the list with a service's maintenance turned on or off."""
        version = max(self.version + 1, now_ms)  # later even if this machine's clock is behind
        services = self.services | {service} if on else self.services - {service}
        return Switches(version, services)

    @property
    def fits(self) -> bool:
        """True if the list fits into a query."""
        quotes_and_comma = 3
        return sum(len(name) + quotes_and_comma for name in self.services) <= MAX_NAMES_BYTES


@dataclass(frozen=True, slots=True)
class Message:
    """A query may ask about a `service`. The response then has its `state` on that balancer, as one word."""

    switches: Switches
    service: str = ""
    state: str = ""


# The values of `Message.state`.
SERVING: Final = "serving"
"""HAProxy passes the service's requests to its servers."""
CLOSED: Final = "closed"
"""HAProxy has the service in maintenance."""
BY_KEY: Final = "key"
"""The settings have `maintenance = true` for the service."""
UNKNOWN: Final = "unknown"
"""The balancer has no such service."""
UNFIT: Final = "unfit"
"""The service is a canary, or in TCP mode."""
UNREACHABLE: Final = "unreachable"
"""HAProxy does not respond."""


def payload_of(message: Message) -> bytes:
    fields = {
        "at": message.switches.version,
        "services": sorted(message.switches.services),
        "service": message.service,
        "state": message.state,
    }
    return json.dumps(fields, separators=(",", ":")).encode()


def message_in(payload: bytes) -> Message:
    """Parse a query or a response. Raises InvalidPayload."""
    try:
        found = json.loads(payload)
    except (ValueError, RecursionError):
        raise InvalidPayload("it is not JSON") from None
    match found:
        case {"at": int(version), "services": list(names), "service": str(service), "state": str(state)}:
            optional = [word for word in (service, state) if word]
            are_words_valid = all(isinstance(word, str) and NAME.fullmatch(word) for word in (*names, *optional))
            if 0 <= version < 2**63 and are_words_valid:
                return Message(Switches(version, frozenset(names)), service, state)
    raise InvalidPayload("it has no valid list of services")
