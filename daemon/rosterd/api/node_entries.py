"""The node entries as rows of the status, and in words."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rosterd.api.wording import timestamp
from rosterd.members.node_entries import STATE, NodeEntry, matches, tag_of
from rosterd.model import MemberRecord
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema
    from rosterd.report import Report


def entries_answer(report: Report, record: MemberRecord | None = None) -> list[schema.NodeEntry]:
    """Return the entries of this member, or all."""
    services = [each.name for each in report.services] if report.node_entries else []
    entries = report.node_entries
    if record is not None:
        entries = tuple(each.entry for each in matches(entries, [record], services))
    return [_row(each, report.entry_names.get(each.slot.node), each.slot.services_among(services)) for each in entries]


def _row(entry: NodeEntry, node: str | None, services: list[str]) -> schema.NodeEntry:
    service = services[0] if services else None
    return {
        "node": node,
        "target": entry.slot.id if node is None or service is None else "/".join(filter(None, (node, service))),
        "tag": tag_of(entry.slot.kind, "?" if service is None else service),
        "value": entry.value,
        "user": entry.user,
        "at": timestamp(entry.at),
    }


def entry_text(row: schema.NodeEntry) -> str:
    """Say what an entry sets, who has set it, and when."""
    return f"the balancers keep {row['tag']}={row['value']} for it, set by {row['user']} at {row['at']}"


def how_to_end_entry(row: schema.NodeEntry) -> str:
    if not row["tag"].startswith(STATE):
        return f"to end that, run `{advice.rosterd('weight', row['target'], '--reset')}`"
    if row["value"] == "ready":
        return f"that lasts until its own tag changes, or until `{advice.rosterd('drain', row['target'])}`"
    return f"to end that, run `{advice.rosterd('ready', row['target'])}`"
