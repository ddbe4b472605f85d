"""The manual states of members that have no server at present, or have returned, as rows of the status."""

from typing import TYPE_CHECKING, Final, Literal

from rosterd.api.wording import timestamp
from rosterd.model import AdminState, Entry, Status, member_of

if TYPE_CHECKING:
    from rosterd.api import schema
    from rosterd.report import Report

MAX_LISTED: Final = 100
STILL_OUT_AFTER_S: Final = 3600.0
"""Work on a machine may go on after its reboot. A state that lasts longer was probably forgotten."""


def notes_answer(report: Report, name: str = "") -> list[schema.ManualNote]:
    """Return the first notes of the member or node with this name, or of all. Those with a line come first."""
    notes = ((key, note) for key, note in report.manual_notes.items() if name in ("", member_of(key[1]), note.node))
    return [
        {
            "service": service,
            "server": server,
            "node": note.node,
            "alive": _is_alive(report.table.entry_of(server)),
            "address": str(note.address),
            "in_haproxy": _away_server(report, service, server),
            "state": _word(note.state),
        }
        for (service, server), note in sorted(notes, key=lambda each: each[0] not in report.away)[:MAX_LISTED]
    ]


def _away_server(report: Report, service: str, name: str) -> schema.AwayServer | None:
    absence = report.away.get((service, name))
    if absence is None:
        return None
    line = absence.line
    shown = report.running.backends.get(service, {}).get(name) if report.running else None
    return {
        "id": line.id,
        "port": line.port,
        "weight": line.weight,
        "state": _word((shown or line).state),
        "for_s": max(0.0, -report.age_s(absence.until)),
    }


def _word(state: AdminState) -> Literal["drain", "maint"]:
    return "drain" if state is AdminState.DRAIN else "maint"


def _is_alive(entry: Entry | None) -> bool:
    return entry is not None and entry.status is Status.ALIVE


def still_out_answer(report: Report) -> list[schema.StillOut]:
    """Return a row for each of the first machines whose manual state has long outlasted their return."""
    rows: dict[str, schema.StillOut] = {}
    for (service, _), note in report.returned_notes.items():
        if note.returned_at is None or report.time_of_day < note.returned_at + STILL_OUT_AFTER_S:
            continue
        row = rows.setdefault(
            note.node, {"node": note.node, "services": [], "returned_at": timestamp(note.returned_at)}
        )
        if service not in row["services"]:
            row["services"].append(service)
    return list(rows.values())[:MAX_LISTED]
