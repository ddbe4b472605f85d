"""The member table as JSON: written for `/v1/members`, and read back for `rosterd render --members`.

Reading also accepts `serf members -format=json`. Members from a file pass the same validation as those from
gossip.
"""

from collections.abc import Callable, Mapping

from rosterd.api import schema
from rosterd.api.overview import QUARANTINED, Cut, Overview, Selection, cut
from rosterd.errors import MembersFileError
from rosterd.escaping import escaped, raw_of
from rosterd.members.flap_damping import points_of
from rosterd.members.validation import parse_status
from rosterd.model import Entry, Member, MemberRecord, Quarantined, Status
from rosterd.proxy.runtime_api.responses import read_address
from rosterd.report import Report
from rosterd.system.files import MIB, parse_json
from rosterd_node.shared import advice

STATES = (*(status.value for status in Status), QUARANTINED)
"""The values of the parameter `state`."""


def page_of(overview: Overview, selection: Selection) -> Cut:
    names = overview.members.get((selection.service, selection.state), ())
    return cut({"": names}, selection.limit, ("", selection.after) if selection.after else None)


def page_answer(page: Cut) -> schema.Page:
    return {"total": page.total, "next": None if page.last is None else page.last[1]}


def member_row(entry: Entry, report: Report) -> schema.Member:
    penalties = report.penalties
    half_life_s = report.limits.flap_half_life_s
    shown: schema.Member = {
        "name": entry.name,
        "node": entry.node,
        "address": None,
        "role": None,
        "status": entry.status.value,
        "status_age_s": report.age_s(entry.since),
        "departures": round(points_of(penalties, entry, half_life_s, report.now), 1) if penalties else 0.0,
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


# --- reading ----------------------------------------------------------------------------------------------------

FORMAT = 1
"""The value of the field `format`; a file without the field has this one."""

MAX_FILE_BYTES = 32 * MIB
MAX_MEMBERS = 65_536
"""As many as one response of the Serf agent may have."""

Skip = Callable[[str, str], None]
"""Takes the name of a row that yields no record, and the reason."""


def records_of(text: str, label: str, skip: Skip = lambda _name, _reason: None) -> tuple[MemberRecord, ...]:
    """Read the members from the text of a file. Raises MembersFileError, which names file and member."""
    try:
        answer = parse_json(text)
    except ValueError as error:
        remedy = f"`{advice.rosterd('members', '--json')}` prints such a file, and so does `serf members -format=json`"
        raise MembersFileError(f"{label}: is not JSON: {error}; {remedy}") from error
    return records_in(answer, label, skip)


def records_in(answer: object, label: str, skip: Skip) -> tuple[MemberRecord, ...]:
    """Read the members from parsed JSON. Raises MembersFileError, which names file and member."""
    fields = answer if isinstance(answer, dict) else {}
    if (found := fields.get("format", FORMAT)) != FORMAT:
        raise MembersFileError(
            f"{label}: has format {found!r:.20}, and this rosterd reads format {FORMAT}: use the version that wrote it"
        )
    rows = fields.get("members")
    if not isinstance(rows, list):
        raise MembersFileError(
            f"{label}: is not what `{advice.rosterd('members', '--json')}` prints, "
            "nor `serf members -format=json`: no list 'members'"
        )
    if len(rows) > MAX_MEMBERS:
        raise MembersFileError(f"{label}: has {len(rows):,} members; the limit is {MAX_MEMBERS:,}")
    records: dict[bytes, MemberRecord] = {}
    for number, row in enumerate(rows, 1):
        # A quarantined member is listed without its tags, and an inherited server only with its name.
        if isinstance(row, dict) and (row.get("quarantined") or row.get("address", "") is None):
            skip(escaped(str(row.get("name"))), escaped(str(row.get("quarantined") or "no address")))
            continue
        record = _record(row, f"{label}: member {number}")
        if parse_status(record.status) is None:
            skip(escaped(row["name"]), f"status {row['status']!r} is none of alive, leaving, left, failed")
            continue
        if records.get(record.name, record) != record:
            skip(escaped(row["name"]), "listed again with other values, which are used instead")
        records[record.name] = record
    return tuple(records.values())


def _record(row: object, label: str) -> MemberRecord:
    try:
        fields = _object(row, "it")
        tags = _object(fields.get("tags"), "tags")
        return MemberRecord(
            name=raw_of(_text(fields, "name")),
            address=read_address(_address(fields)).packed,
            port=0,
            # A hand-written file may have `"port": 80`.
            tags={raw_of(tag): raw_of(str(v) if type(v) is int else _text(tags, tag)) for tag, v in tags.items()},
            status=raw_of(_text(fields, "status").lower()),
        )
    except ValueError as error:
        raise MembersFileError(f"{label}: {error}; a member has name, address, status and tags") from error


def _address(fields: Mapping[str, object]) -> str:
    if "address" in fields or "addr" not in fields:
        return _text(fields, "address")
    return _text(fields, "addr").rpartition(":")[0].strip("[]")  # Serf appends the gossip port


def _object(value: object, label: str) -> Mapping[str, object]:
    if not isinstance(value, dict):
        raise ValueError(f"{label} should be an object")  # noqa: TRY004  every mistake in a file is one kind of error
    return value


def _text(fields: Mapping[str, object], key: str) -> str:
    value = fields.get(key)
    if not isinstance(value, str):
        raise ValueError(f"{key} should be text")  # noqa: TRY004  as above
    return value.strip(" \t\r\n")
