"""Effective weights for `rosterd plan`: what the daemon adjusts at run time by itself is no difference. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from rosterd.members.balancers import ROLE
from rosterd.model import Backend, Desired, Entry, Member, Running, RunningServer, Server, ServerKey
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, weigh


def with_shares(
    desired: Desired,
    running: Running,
    services: tuple[ServiceSettings, ...],
    entries: Mapping[str, Entry],
    status: Mapping[str, Any],
) -> Desired:
    """Return the desired state with effective weights; `status` is that of the daemon, empty without one.

    Only the daemon knows the past. So where slow start, ejection or panic mode may be at work, a server keeps the
    weight that it has unless the settings give it another one, and ignored checks stay ignored.
    """
    own = status.get("agent", {}).get("address")
    here = (each.subject for each in entries.values() if isinstance(each.subject, Member) and each.subject.role == ROLE)
    tags = next((each.tags for each in here if str(each.address) == own), {})
    shown = {each["name"]: each for each in status.get("services", ())}
    backends, forced = list[Backend](), set[ServerKey]()
    for service, plain in zip(services, desired.backends, strict=True):
        found, row = running.backends.get(service.name, {}), shown.get(service.name, {})
        order = tuple(map(tuple, (row.get("zone") or {}).get("priorities", ())))
        facts = Facts(service, plain, entries, found, zone=tags.get(service.prefer or "", ""), zone_order=order)
        backend = weigh(facts, None, 0.0).backend if service.is_adjusted else plain
        if service.slow_start_s or service.error_limit or row.get("checks_ignored"):
            known = {server["name"]: server for server in row.get("servers", ())}
            backend = backend.with_servers(dict(_as_they_run(plain, found, known)), ())
        backends.append(backend)
        if service.panic_ratio:
            ignored = (name for name, seen in found.items() if seen.check_off and seen.up)
            forced.update((service.name, name) for name in ignored if name in plain.by_name)
    return desired.with_shares(tuple(backends), frozenset(forced))


def _as_they_run(
    backend: Backend, running: Mapping[str, RunningServer], known: Mapping[str, Mapping[str, Any]]
) -> Iterator[tuple[str, Server]]:
    """Yield the servers that are not drained and whose configured weight stays, with their running weight."""
    for server in backend.servers:
        seen, row = running.get(server.name), known.get(server.name, {})
        is_same = 0 < server.weight == row.get("weight")
        if seen is not None and is_same and (seen.weight > 0 or row.get("weight_reason")):
            yield server.name, server.with_weight(seen.weight)
