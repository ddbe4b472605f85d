"""The Serf query by which a balancer learns which certificates the others have.

The payload is host names, one a line, and the response has one letter for each. Any member can forge a response. That
can delay a redirect to HTTPS or a trial by a bounded time, and bring one attempt for a name forward.
"""

from collections.abc import Iterable, Iterator
from enum import Enum
from typing import Final

QUERY: Final = "rosterd-certificates"

MAX_PAYLOAD: Final = 600
"""In bytes; the rest of Serf's 1,024 is for the sender and the filters."""


class Holding(Enum):
    """Whether a balancer has the certificate for a name. The values are the letters of the response."""

    HAS = "y"
    LACKS = "n"
    NOT_WANTED = "-"


def batches(names: Iterable[str]) -> Iterator[list[str]]:
    """Split names into lists that each fit into one query."""
    batch: list[str] = []
    for name in names:
        if batch and len(payload_of([*batch, name])) > MAX_PAYLOAD:
            yield batch
            batch = []
        batch.append(name)
    if batch:
        yield batch


def payload_of(names: Iterable[str]) -> bytes:
    return "\n".join(names).encode()


def names_in(payload: bytes) -> list[str]:
    return payload[:MAX_PAYLOAD].decode("ascii", "replace").split("\n")


def response_of(holdings: Iterable[Holding]) -> bytes:
    return "".join(each.value for each in holdings).encode()


def holdings_in(response: bytes | None, names: list[str]) -> dict[str, Holding]:
    """Return what a balancer has said about each name; nothing if its response is missing or malformed."""
    try:
        letters = (response or b"").decode()
        return {name: Holding(letter) for name, letter in zip(names, letters, strict=True)}
    except ValueError:
        return {}
