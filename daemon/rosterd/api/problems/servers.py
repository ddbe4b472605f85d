"""Finds the problems of single servers and members."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from rosterd.api import wording
from rosterd.api.problems import kinds
from rosterd.api.problems.kinds import Kind, Problem
from rosterd.api.wording import Mood, counted, states_in
from rosterd.escaping import first_few
from rosterd.hold_reasons import REASONS

if TYPE_CHECKING:
    from rosterd.api import schema

MAX_ALIKE: Final = 3
"""More servers of a service with the same problem are reported together."""


def of_servers(status: schema.Facts) -> Iterator[Problem]:
    """Yield the problems of servers. Their subject is the service, which stays when servers are grouped or replaced."""
    services = status["services"]
    total = sum(states_in(service).total() for service in services)
    share_down = f"{sum(map(wording.failed_in, services))} of {counted(total, 'server')}"
    least = "at least " if status.get("page", {}).get("next") else ""
    for service in services:
        name, groups = service["name"], _by_problem(service)
        for (kind, reason), rows in groups.items():
            detail = share_down if kind is kinds.DOWN else ""
            if len(rows) > MAX_ALIKE:
                names = tuple(row["name"] for row in rows)
                text = f"{least}{len(rows)} servers of {name}: {reason} ({first_few(names, MAX_ALIKE)})"
                yield Problem(kind, name, text, detail=detail, names=names)
                continue
            for row in rows:
                member = wording.as_member(row)
                node = row["name"] if member else name  # `rosterd explain` knows static servers only by their service
                for_s = member.get("kept_for_s") if member and kind is kinds.KEPT else None
                text = f"{name}/{row['name']}: {reason}"
                yield Problem(kind, name, text, node=node, for_s=for_s, detail=detail, names=(row["name"],))
        if all(kind is not kinds.DOWN for kind, _ in groups) and _has_unlisted_failures(service):
            yield Problem(kinds.DOWN, name, f"{name} has servers that are down", detail=share_down, is_listed=False)


def _by_problem(service: schema.Service) -> dict[tuple[Kind, str], list[wording.ServerRow]]:
    """Group the listed servers by the kind of their problem and its reason."""
    groups: dict[tuple[Kind, str], list[wording.ServerRow]] = {}
    has_failures = wording.failed_in(service) > 0
    for row in wording.servers_of(service):
        if has_failures and _is_down(row) and not wording.is_on_standby(row):
            groups.setdefault((kinds.DOWN, wording.why_down(row)), []).append(row)
        if (member := wording.as_member(row)) and (kept := member["kept"]):
            groups.setdefault((kinds.KEPT, REASONS.get(kept, kept)), []).append(row)
        if member and member.get("manual_state"):
            groups.setdefault((kinds.MANUAL_STATE, f"{row['state']} set manually"), []).append(row)
    return groups


def _is_down(row: wording.ServerRow) -> bool:
    return wording.state_of(row)[1] is Mood.BAD


def _has_unlisted_failures(service: schema.Service) -> bool:
    return wording.failed_in(service) > sum(map(_is_down, wording.servers_of(service)))


def of_displaced(status: schema.Facts) -> Iterator[Problem]:
    for row in status["displaced"]:
        yield _excluded(kinds.DISPLACED, row, f"{row['by']} has the same address and port")


def of_tags(status: schema.Facts) -> Iterator[Problem]:
    for error in status.get("declaration_errors", ()):
        first = error["members"][0]
        text = f"{wording.and_more(first, len(error['members']))}: {error['reason']}"
        yield Problem(kinds.DECLARATION, error["service"], text, node=first, detail=text, names=tuple(error["members"]))
    for unused in status.get("unused_tags", ()):
        first = unused["members"][0]
        text = f"{wording.and_more(first, unused['members_total'])}: {unused['reason']}"
        yield Problem(kinds.UNUSED_TAG, unused["tag"], text, node=first)


def of_exclusions(status: schema.Facts) -> Iterator[Problem]:
    told = {(error["service"], name) for error in status.get("declaration_errors", ()) for name in error["members"]}
    for barred in status.get("barred", ()):
        if (barred["service"], barred["server"]) not in told:
            yield _excluded(kinds.BARRED, barred, barred["reason"])
    for full in status.get("full", ()):
        text = f"{full['service']} reached max_servers = {full['max_servers']}; {full['left_out']} more are excluded"
        yield Problem(kinds.FULL, full["service"], text)
    for damped in status.get("damped", ()):
        yield _excluded(kinds.DAMPED, damped, "its member is flapping, so its changes are delayed", damped["for_s"])


def _excluded(
    kind: Kind, row: schema.Displaced | schema.Barred | schema.Damped, reason: str, for_s: float | None = None
) -> Problem:
    server = f"{row['service']}/{row['server']}"
    return Problem(kind, server, f"{server}: {reason}", node=row["server"], for_s=for_s)


def of_members(status: schema.Facts) -> Iterator[Problem]:
    for invalid in status["quarantined"]:
        at = f" at {invalid['address']}" if invalid.get("address") else ""
        yield Problem(kinds.QUARANTINED, invalid["name"], f"{invalid['name']}{at}: {invalid['reason']}")
    for stray in status.get("stray_states", ()):
        text = f"{stray['node']} is not kept out by {' '.join(stray['tags'])}: there is no such service here"
        yield Problem(kinds.STRAY_STATE, stray["node"], text, node=stray["name"])
