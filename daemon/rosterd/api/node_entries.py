"""The node entries as rows of the status."""

from typing import TYPE_CHECKING

from rosterd.api.wording import timestamp
from rosterd.members.node_entries import NodeEntry, matches, tag_of
from rosterd.model import MemberRecord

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
