"""The Serf queries that ask each balancer whether a node is idle or back, and their wire format. No I/O.

`api/node_use.py` decides both; whoever asks only collects the responses. Both queries go to the members with the tag
`role=balancer`. The payload is the node's Serf name, followed by `/SERVICE` once or more for some services alone.

`rosterd-server-use` changes nothing. `rosterd-close` first closes the node's connections, in the services in which the
node is out of the traffic. The response to both is a JSON object:

| field | meaning |
|---|---|
| `not_idle` | why the node is not idle on this balancer; empty if it is |
| `uncounted` | true if the only such reason is a retired container whose requests cannot be counted |
| `unhealthy` | why it does not pass its health checks, drained or not; empty if it does |
| `check_status` | the HTTP status with which it fails them; 0 if none is known |
| `not_back` | why it is not back; empty if it is |
| `checked_s` | the checks that passed began at most this many seconds ago |
| `services` | number of services behind `unhealthy` and `not_back`; 0 if this balancer has none for the node |
| `slow_start_s` | the longest slow start of these services |
| `serves`, `sessions` | whether it gets new requests, and how many are in progress |
| `error` | instead of all others: why the balancer does not know |
| `prepared` | true beside `error` if it will not know before `rosterd init --swap` |

`rosterd_node/shared/verdicts.py` reads the responses, and adds them up.

As in `balancer_query`, any member can send a response.
"""

import json
import re
from collections.abc import Sequence
from dataclasses import asdict
from typing import Final

from rosterd.members.validation import NAME
from rosterd.model.member import ServerUse
from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload
from rosterd_node.shared.verdicts import CLOSE, QUERY

__all__ = ["CLOSE", "QUERY", "asked_in", "payload_for", "refusal_before_swap", "refusal_of", "response_of"]

MAX_REASON: Final = 200
"""Three reasons of this length in JSON fit into `MAX_PAYLOAD` with the other fields."""

_NOT_PLAIN: Final = re.compile(r"[^ -~]")


def payload_for(server: str, services: Sequence[str]) -> bytes:
    """Return the payload that asks for a server in these services, or in all if none is given."""
    return "/".join((server, *services)).encode()


def asked_in(payload: bytes) -> tuple[str, tuple[str, ...]]:
    """Return the server and the services that a query asks for.

    Raises:
        InvalidPayload: the payload names no server.
    """
    server, *services = payload[: MAX_PAYLOAD + 1].decode("ascii", "replace").split("/")
    if not all(NAME.fullmatch(name) for name in (server, *services)):
        raise InvalidPayload("the payload names no server")
    return server, tuple(services)


def response_of(use: ServerUse) -> bytes:
    fields = {key: plain(value) if isinstance(value, str) else value for key, value in asdict(use).items()}
    return json.dumps(fields, separators=(",", ":")).encode()


def refusal_before_swap() -> bytes:
    """Return the response of a balancer between `rosterd init --prepare` and the swap."""
    return json.dumps({"error": "its HAProxy does not use rosterd's file yet", "prepared": True}).encode()


def refusal_of(reason: str) -> bytes:
    """Return the response of a balancer that cannot tell whether the node is idle or back."""
    return json.dumps({"error": plain(reason)}).encode()


def plain(reason: str) -> str:
    """Return a reason in printable ASCII, cut so that it takes at most `MAX_REASON` bytes in JSON."""
    text = _NOT_PLAIN.sub("?", reason[:MAX_REASON])
    while _escaped_length(text) > MAX_REASON:
        text = text[:-1]
    return text


def _escaped_length(text: str) -> int:
    return len(text) + text.count('"') + text.count("\\")
