"""The member table as JSON; `member_records` reads it back."""

from __future__ import annotations

import json
from collections.abc import MutableMapping
from typing import TypeAlias

from rosterd import compat
from rosterd.api import schema
from rosterd.api.overview import QUARANTINED, Overview
from rosterd.api.selection import Cut, Selection, cut
from rosterd.members.flap_damping import points_of
from rosterd.model import Entry, Member, Quarantined, Status
from rosterd.reconcile.report import Report

STATES = (*(status.value for status in Status), QUARANTINED)
"""The values of the parameter `state`."""

CHANGING = ("status_age_s", "departures")
"""The volatile fields of a member."""

_CHANGING_JSON = "".join(
    f', "{name}": {{{place}}}'
    for name, place in compat.with_old_fields("Member", {name: n for n, name in enumerate(CHANGING)}).items()
)
"""A format string for them: `json.dumps` for each member would take several times as long."""

Kept: TypeAlias = MutableMapping[str, tuple[Entry, str]]
"""The other fields in earlier answers, as JSON without the last brace, by the member's name."""


def page_of(overview: Overview, selection: Selection) -> Cut:
    """Return the selected members."""
    names = overview.members.get((selection.service, selection.state), ())
    return cut({"": names}, selection.limit, ("", selection.after) if selection.after else None)


def page_answer(page: Cut) -> schema.Page:
    """Return how many members there are, and where the next page begins."""
    return {"total": page.total, "next": None if page.last is None else page.last[1]}


def text_of(entry: Entry, report: Report, kept: Kept) -> str:
    """Return a member as JSON; `kept` has the fields that stay, as they were in earlier answers."""
    before = kept.get(entry.name)
    if before is None or before[0] is not entry:
        fields = {name: value for name, value in _member(entry, report).items() if name not in CHANGING}
        before = kept[entry.name] = entry, json.dumps(compat.with_old_fields("Member", fields)).removesuffix("}")
    return before[1] + _CHANGING_JSON.format(*_changing(entry, report)) + "}"


def _changing(entry: Entry, report: Report) -> tuple[float, float]:
    penalties, half_life_s = report.penalties, report.limits.flap_half_life_s
    departures = points_of(penalties, entry, half_life_s, report.now) if penalties else 0.0
    return round(report.now - entry.since, 3), round(departures, 1)


def _member(entry: Entry, report: Report) -> schema.Member:
    status_age_s, departures = _changing(entry, report)
    shown: schema.Member = {
        "name": entry.name,
        "node": entry.node,
        "address": None,
        "role": None,
        "status": entry.status.value,
        "status_age_s": status_age_s,
        "departures": departures,
        "quarantined": "",
        "tags": {},
    }
    match entry.subject:
        case Member() as member:
            shown["address"] = str(member.address)
            shown["role"] = member.role
            shown["tags"] = dict(member.tags)
        case Quarantined() as quarantined:
            shown["address"] = str(quarantined.address) if quarantined.address else None
            shown["quarantined"] = quarantined.reason
        case None:
            pass
    return shown
