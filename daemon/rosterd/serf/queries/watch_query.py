"""The Serf query `rosterd-watch`, which asks each balancer for the errors of some nodes and of the others.

The payload is `ID NODE[/SERVICE]...`. A balancer begins to count at the first query with an ID, and forgets an ID that
is not asked for any more. Nodes that do not fit into one query follow in others with the same ID.

The response is a JSON object with `error`, or with `count` and `services`. `count` names this balancer's count: a
restarted daemon begins another, and the two add up. `services` has a list of `Figures` for each HTTP service of the
nodes; `releases/comparison.py` says what they mean.

The figures are totals, so a lost query or response loses nothing.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import starmap
from typing import Final, NamedTuple

from rosterd.escaping import printable
from rosterd.members.validation import NAME
from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload

QUERY: Final = "rosterd-watch"

MAX_NUMBER: Final = 1e15


class Figures(NamedTuple):
    new: int
    new_errors: int
    old: int
    old_errors: int
    compared: int
    evidence: float
    new_refusals: int = 0
    old_refusals: int = 0


class Counted(NamedTuple):
    """The response of a balancer that counts."""

    count_id: str
    services: Mapping[str, Figures]


def payloads_for(watch_id: str, nodes: Sequence[str]) -> Iterator[bytes]:
    """Yield as many payloads as the nodes need."""
    payload = watch_id
    for node in nodes:
        if len(payload) + len(node) >= MAX_PAYLOAD:
            yield payload.encode()
            payload = watch_id
        payload += f" {node}"
    yield payload.encode()


def asked_in(payload: bytes) -> tuple[str, Sequence[str]]:
    """Return the ID and the nodes of a query. Raises InvalidPayload."""
    watch_id, *nodes = payload.decode("ascii", "replace").split(" ")
    names = (name for path in (watch_id, *nodes) for name in path.split("/"))
    if not nodes or not all(NAME.fullmatch(name) for name in names):
        raise InvalidPayload("the payload names no node")
    return watch_id, nodes


def response_of(counted: Counted) -> bytes:
    services = {name: each._replace(evidence=round(each.evidence, 2)) for name, each in counted.services.items()}
    response = json.dumps({"count": counted.count_id, "services": services}, separators=(",", ":")).encode()
    if len(response) > MAX_PAYLOAD:
        return json.dumps({"error": "the nodes have too many services for one response: name NODE/SERVICE"}).encode()
    return response


def counted_in(payload: bytes) -> Counted | str:
    """Parse a response, which any member can forge. If it has no figures, return the reason instead."""
    try:
        response = json.loads(payload)
    except ValueError, RecursionError:
        response = None
    match response:
        case {"error": str(reason)} if reason:
            return printable(reason.encode(errors="replace"))
        case {"count": str(count_id), "services": dict(rows)} if all(starmap(_is_valid_row, rows.items())):
            known_columns = len(Figures._fields)
            return Counted(count_id, {service: Figures(*row[:known_columns]) for service, row in rows.items()})
        case _:
            return "its response is invalid"


def _is_valid_row(service: str, row: object) -> bool:
    """Return whether a row has the values of `Figures`. The refusals are optional, and further columns are ignored."""
    match row:
        case [int(new), int(new_errors), int(old), int(old_errors), int(compared), int() | float() as evidence, *rest]:
            refusals = rest[:2]
            are_counts_valid = 0 <= new_errors <= new < MAX_NUMBER and 0 <= old_errors <= old < MAX_NUMBER
            are_refusals_valid = all(isinstance(each, int) and 0 <= each < MAX_NUMBER for each in refusals)
            is_evidence_valid = 0 <= compared <= new and abs(evidence) < MAX_NUMBER
            return bool(NAME.fullmatch(service)) and are_counts_valid and are_refusals_valid and is_evidence_valid
        case _:
            return False
