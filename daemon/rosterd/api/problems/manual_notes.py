"""Names the manual states of members that are away, which only a note holds."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rosterd.api.problems import kinds
from rosterd.api.problems.kinds import Problem
from rosterd_node import advice

if TYPE_CHECKING:
    from rosterd.api import schema


def note_text(row: schema.ManualNote) -> str:
    return f"{row['state']} was set manually, and applies again when it returns at {row['address']}"


def note_remedy(row: schema.ManualNote) -> str:
    return f"to end that, run `{advice.rosterd('ready', '--local', row['server'])}`"


def of_manual_notes(status: schema.Facts) -> Iterator[Problem]:
    for row in status.get("manual_notes", ()):
        text = f"{row['service']}/{row['server']} is away: {note_text(row)}; {note_remedy(row)}"
        yield Problem(kinds.MANUAL_STATE, row["service"], text, node=row["server"])
