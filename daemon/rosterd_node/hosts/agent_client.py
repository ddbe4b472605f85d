"""Talks to the host's agent through the socket in its volume."""

from __future__ import annotations

import json
import socket
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

from rosterd_node.hosts import config
from rosterd_node.state_handler import OK

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rosterd_node.hosts.inventory import Run
    from rosterd_node.hosts.listing import Problem

WITHIN_S = 5.0
MAX_BYTES = 1024 * 1024


@dataclass(frozen=True, slots=True)
class Status:
    """`listed` has names of runs, and `refused` ids of containers. `balancers` and `hosts` have gossip endpoints."""

    listed: list[str]
    refused: list[str]
    has_rules: bool
    problems: list[str]
    balancers: list[str]
    hosts: list[tuple[str, str]]
    warnings: list[str] = field(default_factory=list)
    """Unlike `problems`, these do not make the set-up fail."""
    has_report: bool = False
    """Whether the registrar has reported."""
    awaited_balancers: list[str] = field(default_factory=list)
    """The addresses of the alive balancers that have not read the list."""
    refused_balancer: str = ""
    """The warning that a balancer comes from an address which the firewall does not admit. It fails a join."""


def status() -> Status:
    """Raises OSError while the agent does not respond."""
    return _exchange({})


def report(
    runs: Iterable[Run],
    containers: Mapping[str, bool],
    roles: list[str] | None = None,
    problems: Sequence[Problem] = (),
    stopped: list[str] | None = None,
) -> Status:
    """Report the labelled containers that run, by id whether each container runs, and the roles that are meant to."""
    # An older agent rejects a problem with a count, and ignores a field that is new.
    refusals = [(each.text, each.container) for each in problems if not each.crashes]
    crashing = [each for each in problems if each.crashes]
    fields = {"containers": containers, "roles": roles, "stopped": stopped, "problems": refusals, "crashing": crashing}
    return _exchange({"runs": list(map(asdict, runs)), **fields})


def retire(short_ids: Iterable[str]) -> None:
    """Raises OSError unless the agent has them on disk."""
    response = _response_to({"retire": list(short_ids)}).decode(errors="replace")
    if response != OK:
        raise OSError(response or "the agent has not responded")


def _exchange(request: object) -> Status:
    try:
        return Status(**json.loads(_response_to(request)))
    except (ValueError, TypeError):
        raise OSError("the agent has sent no status") from None


def _response_to(request: object) -> bytes:
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as responses:
        connection.settimeout(WITHIN_S)
        connection.connect(str(config.SOCKET))
        connection.sendall(json.dumps(request).encode() + b"\n")
        return responses.read(MAX_BYTES)
