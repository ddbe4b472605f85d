"""The Serf query by which a node asks each balancer how it fares in each of its services. No I/O.

The payload is the node's Serf name. A response is short, so `NAME/SERVICE` asks for the services after that one.

| field | meaning |
|---|---|
| `tags` | the digest of the node's tags, as the balancer knows them |
| `quarantined` | why the balancer refuses these tags; empty if it does not |
| `services` | a `Standing` for each service that the node matches, by name |
| `more` | true if further services follow |

A balancer that is not ready responds as it does to `rosterd-server-use`.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING

from rosterd_node.shared.verdicts import printable

if TYPE_CHECKING:
    from collections.abc import Mapping

QUERY = "rosterd-node-services"

MAX_CHECK_AGE_S = 86_400.0


class Check(StrEnum):
    """The health checks of a node's servers in one service. Of several servers, the first of these counts."""

    FAILS = "fails"
    WAITS = "waits"
    PASSES = "passes"
    NONE = "none"
    """No check runs, since the node is in maintenance or has no server."""


@dataclass(frozen=True, slots=True)
class Standing:
    """A node in one service. It `is_last` if the service needs a server, and only this node serves.

    The checks that have passed began at most `checked_s` ago.
    """

    check: Check
    why: str = ""
    serves: bool = False
    is_last: bool = False
    checked_s: float = 0.0


@dataclass(frozen=True, slots=True)
class NodeServices:
    """What one balancer says."""

    tags: str = ""
    quarantined: str = ""
    services: Mapping[str, Standing] = field(default_factory=dict)
    more: bool = False


def digest_of(tags: Mapping[str, str]) -> str:
    return hashlib.sha256(json.dumps(sorted(tags.items())).encode()).hexdigest()[:16]


def services_in(response: str | bytes) -> NodeServices | None:
    """Parse a response, which any member can forge; None if it tells nothing.

    A balancer that awaits its swap sends no requests to members, so the node has no service there.
    """
    try:
        match json.loads(response):
            case {"prepared": True}:
                return NodeServices()
            case {"tags": str(tags), "quarantined": str(reason), "services": dict(rows), "more": bool(more)}:
                services = {printable(name): _standing_in(row) for name, row in rows.items()}
                return NodeServices(tags, printable(reason), services, more and bool(services))
    except (ValueError, RecursionError):
        pass
    return None


def _standing_in(row: object) -> Standing:
    match row:
        case {
            "check": str(check),
            "why": str(why),
            "serves": bool(serves),
            "is_last": bool(is_last),
            "checked_s": int() | float() as checked_s,
        } if 0 <= checked_s <= MAX_CHECK_AGE_S:
            return Standing(Check(check), printable(why), serves, is_last, checked_s)
    raise ValueError("not a standing")
