"""The away servers as fields of `manual-states.json`. Releases before 0.11.0 ignore these fields."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from typing import Any

from rosterd.model import AdminState, Server, ServerKey
from rosterd.reconcile.away_servers import Absence


def away_fields(kept: Mapping[ServerKey, Absence], enabled: Iterable[ServerKey]) -> Mapping[str, object]:
    return {
        "away": [_row(service, absence) for (service, _), absence in kept.items()],
        "enabled": [{"service": service, "server": name} for service, name in enabled],
    }


def kept_in(stored: Any) -> Mapping[ServerKey, Absence]:  # noqa: ANN401  any JSON value
    return {(str(row["service"]), str(row["server"])): _absence(row) for row in stored.get("away", ())}


def enabled_in(stored: Any) -> Mapping[ServerKey, float]:  # noqa: ANN401  any JSON value
    """Return the enabled servers. Like all holds, theirs begin anew with the daemon."""
    return {(str(row["service"]), str(row["server"])): time.monotonic() for row in stored.get("enabled", ())}


def _row(service: str, absence: Absence) -> Mapping[str, object]:
    line = absence.line
    return {
        "service": service,
        "server": line.name,
        "id": line.id,
        "address": str(line.address),
        "port": line.port,
        "weight": line.weight,
        "tags": dict(line.tags),
        "node_tag": line.node_tag,
        "state": absence.state.value,
        "state_in_haproxy": line.state.value,
        "since": round(time.time() - (time.monotonic() - absence.since)),
    }


def _absence(row: Any) -> Absence:  # noqa: ANN401  any JSON value
    line = Server(
        name=str(row["server"]),
        id=int(row["id"]),
        address=ip_address(row["address"]),
        port=int(row["port"]),
        weight=int(row["weight"]),
        state=AdminState.MAINT,  # `state_in_haproxy` is for 0.11.0, which may have stored a drain there
        tags={tag: str(value) for tag, value in row["tags"].items()},
        node_tag=str(row["node_tag"]),
    )
    age_s = max(0.0, time.time() - float(row["since"]))  # the clock may have been set back
    return Absence(line, AdminState(row["state"]), time.monotonic() - age_s)
