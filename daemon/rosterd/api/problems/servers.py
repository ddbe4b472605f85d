"""Finds the problems of single servers and members."""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias, cast

from rosterd.api import wording
from rosterd.api.entry_words import entry_text, how_to_end_entry
from rosterd.api.problems import kinds
from rosterd.api.problems.gossip_words import RESTORE_TAGS
from rosterd.api.problems.kinds import Kind, Problem
from rosterd.api.server_names import joint_name, machine_in
from rosterd.api.wording import Mood, counted, states_in
from rosterd.escaping import first_few
from rosterd.hold_reasons import REASONS

if TYPE_CHECKING:
    from rosterd.api import schema

_Excluded: TypeAlias = "schema.Displaced | schema.Barred | schema.Damped"

MAX_ALIKE: Final = 3
"""More machines of a service with the same problem are reported together."""


def of_servers(status: schema.Facts) -> Iterator[Problem]:
    """Yield the problems of servers. Their subject is the service, which stays when servers are grouped or replaced."""
    services = status["services"]
    total = sum(states_in(service).total() for service in services)
    share_down = f"{sum(map(wording.failed_in, services))} of {counted(total, 'server')}"
    least = "at least " if status["page"]["next"] else ""
    for service in services:
        name = service["name"]
        groups = _by_problem(service)
        for (kind, reason), rows in groups.items():
            detail = share_down if kind is kinds.DOWN else ""
            machines = _by_machine(rows)
            if len(machines) > MAX_ALIKE:
                names = tuple(row["name"] for row in rows)
                listed = first_few([_label(each) for each in machines], MAX_ALIKE)
                text = f"{least}{len(rows)} servers of {name}: {reason} ({listed})"
                yield Problem(kind, name, text, detail=detail, names=names)
            else:
                yield from (_of_machine(kind, name, each, reason, detail) for each in machines)
        if all(kind is not kinds.DOWN for kind, _ in groups) and _has_unlisted_failures(service):
            yield Problem(kinds.DOWN, name, f"{name} has servers that are down", detail=share_down, is_listed=False)


def _by_machine(rows: Iterable[wording.ServerRow]) -> list[list[wording.ServerRow]]:
    """Group the servers of each member. A static server stays alone, whatever its name."""
    groups: dict[tuple[str, bool], list[wording.ServerRow]] = {}
    for row in rows:
        is_static = wording.as_member(row) is None
        groups.setdefault((row["name"] if is_static else machine_in(row["name"]), is_static), []).append(row)
    return list(groups.values())


def _label(rows: Sequence[wording.ServerRow]) -> str:
    return joint_name([row["name"] for row in rows])


def _of_machine(kind: Kind, service: str, rows: Sequence[wording.ServerRow], reason: str, detail: str) -> Problem:
    member = wording.as_member(rows[0])
    node = machine_in(member["name"]) if member else service  # `rosterd explain` knows static servers by their service
    for_s = member["kept_for_s"] if member and kind is kinds.KEPT else None
    text = f"{service}/{_label(rows)}: {reason}"
    names = tuple(row["name"] for row in rows)
    return Problem(kind, service, text, node=node, for_s=for_s, detail=detail, names=names)


def _why_down(row: wording.ServerRow, maxconn: int | None) -> str:
    """Return the reason, without a port that the name has: the servers of a range then have the same reason."""
    reason = wording.why_down(row)
    port = row["port"]
    if reason.startswith("probably overloaded"):
        return f"{reason}; {wording.limit_connections(maxconn)}"
    return reason.replace(f" on port {port}:", ":") if row["name"].endswith(f":{port}") else reason


def _by_problem(service: schema.Service) -> dict[tuple[Kind, str], list[wording.ServerRow]]:
    """Group the listed servers by the kind of their problem and its reason."""
    groups: dict[tuple[Kind, str], list[wording.ServerRow]] = {}
    has_failures = wording.failed_in(service) > 0
    for row in wording.servers_of(service):
        if has_failures and _is_down(row) and not wording.is_on_standby(row):
            groups.setdefault((kinds.DOWN, _why_down(row, service["server_maxconn"])), []).append(row)
        if (member := wording.as_member(row)) and (kept := member["kept"]):
            groups.setdefault((kinds.KEPT, REASONS.get(kept, kept)), []).append(row)
        if member and member["manual_state"]:
            groups.setdefault((kinds.MANUAL_STATE, f"{row['state']} set manually"), []).append(row)
    return groups


def _is_down(row: wording.ServerRow) -> bool:
    return wording.state_of(row)[1] is Mood.BAD


def _has_unlisted_failures(service: schema.Service) -> bool:
    return wording.failed_in(service) > sum(map(_is_down, wording.servers_of(service)))


def of_displaced(status: schema.Facts) -> Iterator[Problem]:
    rows = ((row, row["reason"]) for row in status["displaced"])
    yield from _excluded(kinds.DISPLACED, rows)


def of_cookies(status: schema.Facts) -> Iterator[Problem]:
    for row in status["same_cookies"]:
        members = first_few(row["members"], MAX_ALIKE, row["members_total"])
        text = f"{members} have the same cookie in {row['service']}, so all their sessions go to one of them"
        remedy = "on a cloned machine, run `rosterd-node leave`, and join again under another name"
        yield Problem(kinds.SAME_COOKIE, row["service"], f"{text}: {remedy}", names=tuple(row["members"]))


def of_tags(status: schema.Facts) -> Iterator[Problem]:
    for error in status["declaration_errors"]:
        first = error["members"][0]
        text = f"{first_few(error['members'], 1)}: {error['reason']}"
        kind = kinds.NOT_ADMITTED if error["not_admitted"] else kinds.DECLARATION
        yield Problem(kind, error["service"], text, node=first, detail=text, names=tuple(error["members"]))
    for unused in status["unused_tags"]:
        first = unused["members"][0]
        text = f"{first_few(unused['members'], 1, unused['members_total'])}: {unused['reason']}"
        yield Problem(kinds.UNUSED_TAG, unused["tag"], text, node=first)


def of_exclusions(status: schema.Facts) -> Iterator[Problem]:
    told = {(error["service"], name) for error in status["declaration_errors"] for name in error["members"]}
    untold = (row for row in status["barred"] if (row["service"], machine_in(row["server"])) not in told)
    yield from _excluded(kinds.BARRED, ((row, row["reason"]) for row in untold))
    for full in status["full"]:
        text = f"{full['service']} reached max_servers = {full['max_servers']}; {full['left_out']} more are excluded"
        yield Problem(kinds.FULL, full["service"], text)
    flapping = "its member is flapping, so its changes are delayed"
    yield from _excluded(kinds.DAMPED, ((row, flapping) for row in status["damped"]))


def _excluded(kind: Kind, rows: Iterable[tuple[_Excluded, str]]) -> Iterator[Problem]:
    """Yield a problem for each machine, service and reason. `rows` are pairs of a server and its reason."""
    groups: dict[tuple[str, str, str], list[_Excluded]] = {}
    for row, reason in rows:
        groups.setdefault((row["service"], machine_in(row["server"]), reason), []).append(row)
    for (service, machine, reason), alike in groups.items():
        text = f"{service}/{joint_name([row['server'] for row in alike])}: {reason}"
        for_s = cast("float | None", alike[0].get("for_s"))
        yield Problem(kind, f"{service}/{machine}", text, node=machine, for_s=for_s)


def of_members(status: schema.Facts) -> Iterator[Problem]:
    for name in status["untagged"]:
        yield Problem(kinds.NO_TAGS, name, f"{name} has no tags, so no service matches it: {RESTORE_TAGS}")
    for invalid in status["quarantined"]:
        at = f" at {invalid['address']}" if invalid["address"] else ""
        yield Problem(kinds.QUARANTINED, invalid["name"], f"{invalid['name']}{at}: {invalid['reason']}")
    for stray in status["stray_states"]:
        text = f"{stray['node']} is not kept out by {' '.join(stray['tags'])}: there is no such service here"
        yield Problem(kinds.STRAY_STATE, stray["node"], text, node=stray["name"])


def of_entries(status: schema.Facts) -> Iterator[Problem]:
    for row in status.get("node_entries", ()):
        node = row["node"] or "a node that is away"
        yield Problem(kinds.NODE_ENTRY, row["target"], f"{node}: {entry_text(row)}; {how_to_end_entry(row)}")
