"""The balancer as a whole in a few words: whether clients are served, and whether HAProxy runs what is wanted.

Pure functions of the JSON of `/v1/status`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from rosterd.api.troubles import has_no_server_up, troubles_of
from rosterd.api.wording import Json, Mood, counted, is_up, states_in


@dataclass(frozen=True, slots=True)
class Verdict:
    """One answer about the balancer as a whole, in a few words."""

    text: str
    mood: Mood


def health_of(status: Json) -> Verdict:
    """Return whether clients are served: the worst that holds of any service."""
    if not status["haproxy"]["reachable"]:
        return Verdict("HAProxy does not answer", Mood.BAD)
    if not status["services"]:
        return Verdict("no service yet", Mood.WAITING)
    return _health_of_services(status["services"]) or _health_of_servers(status["services"])


def _health_of_services(services: Sequence[Json]) -> Verdict | None:
    """Return what is wrong with whole services; None if nothing is."""
    down = [service["name"] for service in services if _is_down(service)]
    if down:
        return Verdict(f"service {down[0]} is down" if len(down) == 1 else f"{len(down)} services are down", Mood.BAD)
    few = [service["name"] for service in services if _has_too_few(service)]
    if few:
        return Verdict(f"{few[0] if len(few) == 1 else f'{len(few)} services'}: too few servers up", Mood.BAD)
    panic = [service["name"] for service in services if service.get("checks_ignored")]
    if panic:
        return Verdict(f"{panic[0] if len(panic) == 1 else f'{len(panic)} services'}: panic mode", Mood.OUT)
    return None


def _health_of_servers(services: Sequence[Json]) -> Verdict:
    states = sum((Counter(states_in(service)) for service in services), Counter())
    if states["unknown"]:
        return Verdict("not all servers checked yet", Mood.WAITING)
    if states["down"]:
        return Verdict(f"{states['down']} of {counted(states.total(), 'server')} down", Mood.OUT)
    return Verdict("healthy", Mood.GOOD)


def sync_of(status: Json) -> Verdict:
    """Return whether HAProxy runs what is wanted."""
    if not status["ready"]:
        return Verdict("not ready", Mood.BAD)
    if status["action_error"]:
        return Verdict("not in sync", Mood.BAD)
    if status["blueprint"]["error"]:
        return Verdict("edit rejected", Mood.OUT)
    if status["plan"]["action"] != "nothing":
        return Verdict("changing", Mood.WAITING)
    return Verdict("in sync", Mood.GOOD)


def severity_of(status: Json) -> int:
    """Return 0 if all is well, 2 if clients are not served or changes do not arrive, and 1 for less."""
    moods = {health_of(status).mood, sync_of(status).mood}
    if Mood.BAD in moods:
        return 2
    return 1 if Mood.OUT in moods or any(trouble.urgent for trouble in troubles_of(status)) else 0


def _is_down(service: Json) -> bool:
    """True if no server takes requests, the template's own included."""
    if service.get("serving") is not None:
        return bool(service["serving"] == 0)
    rows = [*service["servers"], *service.get("template_servers", ())]
    return has_no_server_up(service) and not any(row["up"] is None or is_up(row) for row in rows)


def _has_too_few(service: Json) -> bool:
    """True if fewer servers take requests than the settings want."""
    return service.get("serving") is not None and bool(service["serving"] < service["min_servers"])
