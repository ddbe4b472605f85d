"""The servers of a status, each as a row that is made again only after a change.

Among ten thousand servers, few change between two answers. The fields that stay are kept, as a value and as JSON; those
that change by themselves, which `api/schema` marks as volatile, are read for each answer.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, MutableMapping, Sequence
from functools import lru_cache
from typing import Any, Literal, NamedTuple, TypeAlias, cast

from rosterd import compat
from rosterd.api import schema
from rosterd.api.wording import UNKNOWN_STATE
from rosterd.model import AdminState, Backend, RunningServer, Server, ServerKey
from rosterd.policy import Held, end_of
from rosterd.proxy.runtime_api.stats import Figures, Reading
from rosterd.reconcile.report import Report
from rosterd.reconcile.state.health import Health
from rosterd.weights.effective import Reason

STATES = ("up", "down", UNKNOWN_STATE, "drain", "maint")
"""The states of servers."""

CHANGING = ("sessions", "queue", "rate_per_s", "errors", "check", "kept_for_s", "health_age_s")
"""The volatile fields of a server, in the order of `Changing`."""

Changing: TypeAlias = tuple[int | None, int | None, int | None, int | None, str | None, float | None, int | None]


class Fixed(NamedTuple):
    """What stays of a row: its fields, and the same as JSON without the last brace."""

    fields: Mapping[str, Any]
    text: str


class ServerRow(NamedTuple):
    """One server."""

    fixed: Fixed
    changing: Changing

    def value(self) -> schema.Server:
        """Return all fields."""
        return cast("schema.Server", {**self.fixed.fields, **dict(zip(CHANGING, self.changing, strict=True))})

    def json(self) -> str:
        """Return the same as JSON."""
        return f"{self.fixed.text}, {_json_of(self.changing)}"


_Sources: TypeAlias = tuple[Server, RunningServer | None, Held | None, str, Reason | None]
"""What the fixed part of a row was made from."""

_NO_FIGURES = (None,) * 5
"""In place of the first five fields of `Figures`, which begin `CHANGING` in the same order."""

Kept: TypeAlias = MutableMapping[ServerKey, tuple[_Sources, Fixed]]
"""The fixed parts from earlier answers."""


def server_rows(
    report: Report, reading: Reading, backend: Backend, names: Iterable[str], kept: Kept
) -> Iterator[ServerRow]:
    """Yield the rows of some servers of a service; `kept` has those of earlier answers, and gets the new ones."""
    service, servers, now = backend.service, backend.by_name, report.now
    holds, weights = report.decided.holds.get(service, {}), report.weights.get(service)
    running = report.running.backends.get(service, {}) if report.running else {}
    figures = reading.traffic.servers if reading.traffic else {}
    for name in names:
        key = service, name
        server, seen, hold, traffic = servers[name], running.get(name), holds.get(name), figures.get(key)
        kept_for_s = _kept_for_s(report, hold, seen) if hold else None
        health_age_s = _health_age_s(report.health.get(key), now, traffic) if seen else None
        changing = (*(traffic[:5] if traffic else _NO_FIGURES), kept_for_s, health_age_s)
        reason = report.why_down(service, seen) if seen and not (seen.up or seen.is_untried) else ""
        effective = weights.of(name) if weights else None
        sources, before = (server, seen, hold, reason, effective.reason if effective else None), kept.get(key)
        if before is None or before[0] != sources:
            fields = {name: value for name, value in _server(sources, changing).items() if name not in CHANGING}
            before = kept[key] = sources, Fixed(fields, _json(fields).removesuffix("}"))
        yield ServerRow(before[1], changing)


def _server(sources: _Sources, changing: Changing) -> schema.Server:
    server, seen, hold, down_reason, weight_reason = sources
    is_up = None if seen is None or seen.is_untried else seen.up
    sessions, queue, rate, errors, check, kept_for_s, health_age_s = changing
    return {
        "name": server.name,
        "id": server.id,
        "address": str(server.address),
        "port": server.port,
        "weight": server.weight,
        "running_weight": seen.weight if seen else None,
        "weight_reason": weight_reason.value if weight_reason else "",
        "state": server.state.value,
        "up": is_up,
        "kept": hold.why if hold else "",
        "kept_for_s": kept_for_s,
        "manual_state": _out(server.state) if server.is_by_hand else None,
        "out_by_agent": _out(seen.out_by_agent) if seen else None,
        "out_by_tracked": _out(seen.out_by_tracked) if seen else None,
        "sessions": sessions,
        "queue": queue,
        "rate_per_s": rate,
        "errors": errors,
        "check": check,
        "down_reason": down_reason,
        "health_age_s": health_age_s,
    }


def _out(state: AdminState) -> Literal["drain", "maint"] | None:
    match state:
        case AdminState.DRAIN:
            return "drain"
        case AdminState.MAINT:
            return "maint"
        case _:
            return None


def _kept_for_s(report: Report, hold: Held, seen: RunningServer | None) -> float | None:
    """Return how long a server is still kept; None if no time ends that."""
    if report.decided.guard:
        return None
    end = end_of(hold, report.limits, answers=seen is None or seen.up)
    return None if end is None else max(0.0, round(end - report.now, 3))


def _health_age_s(health: Health | None, now: float, traffic: Figures | None) -> int | None:
    """Return for how long a server has been up or down.

    The present worker knows it since its own start, and the daemon since it first saw the server.
    """
    if health is None:
        return None if traffic is None else traffic.health_age_s
    age = int(now - health.since)
    return age if traffic is None else max(age, traffic.health_age_s)


@lru_cache(maxsize=8192)
def _json_of(changing: Changing) -> str:
    """Return the fields as JSON without the first brace; servers without traffic have the same ones."""
    return _json(dict(zip(CHANGING, changing, strict=True))).removeprefix("{")


def _json(fields: Mapping[str, Any]) -> str:
    return json.dumps(compat.with_old_fields("Server", fields))


def forget(kept: Kept, backends: Sequence[Backend]) -> None:
    """Forget the rows of servers that are gone, once they are as many as the others."""
    if len(kept) > 2 * sum(len(backend.servers) for backend in backends):
        for key in kept.keys() - {(backend.service, server.name) for backend in backends for server in backend.servers}:
            del kept[key]
