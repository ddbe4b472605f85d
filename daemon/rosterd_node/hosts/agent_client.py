"""Talks to the host's agent through the socket in its volume."""

from __future__ import annotations

import json
import socket
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

from rosterd_node.hosts import config

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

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


def status() -> Status:
    """Raises OSError while the agent does not respond."""
    return _exchange({})


def report(
    runs: Iterable[Run],
    containers: Mapping[str, bool],
    roles: list[str] | None = None,
    problems: Iterable[Problem] = (),
    stopped: list[str] | None = None,
) -> Status:
    """Report the labelled containers that run, by id whether each container runs, and the roles that are meant to."""
    fields = {"containers": containers, "roles": roles, "stopped": stopped, "problems": list(problems)}
    return _exchange({"runs": list(map(asdict, runs)), **fields})


def _exchange(request: object) -> Status:
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as responses:
        connection.settimeout(WITHIN_S)
        connection.connect(str(config.SOCKET))
        connection.sendall(json.dumps(request).encode() + b"\n")
        try:
            return Status(**json.loads(responses.read(MAX_BYTES)))
        except (ValueError, TypeError):
            raise OSError("the agent has sent no status") from None
