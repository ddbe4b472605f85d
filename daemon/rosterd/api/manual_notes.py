"""The manual states of members that have no server at present, as rows of the status."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from rosterd.model import member_of

if TYPE_CHECKING:
    from rosterd.api import schema
    from rosterd.report import Report

MAX_LISTED: Final = 100


def notes_answer(report: Report, name: str = "") -> list[schema.ManualNote]:
    """Return the first notes of the member or node with this name, or of all."""
    notes = ((key, note) for key, note in report.manual_notes.items() if name in ("", member_of(key[1]), note.node))
    return [
        {
            "service": service,
            "server": server,
            "node": note.node,
            "address": str(note.address),
            "state": "drain" if note.state.value == "drain" else "maint",
        }
        for (service, server), note in islice(notes, MAX_LISTED)
    ]
