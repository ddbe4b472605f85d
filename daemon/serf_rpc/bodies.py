"""Reads the bodies that follow the headers of replies and records. No I/O, no clock.

Nothing about a shape is taken on trust: what does not fit raises `OutOfStep` with the name of the field. Each reader is
a generator that yields whenever it needs more bytes.
"""

from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from operator import itemgetter
from typing import Final

from serf_rpc.errors import OutOfStep
from serf_rpc.messages import Joined, Located, Members, Message, QueryEnded, RecordSkipped
from serf_rpc.requests import Command
from serf_rpc.unpacking import MAX_LIST_ITEMS, Map, Partial, Unpacking
from serf_rpc.values import (
    NO_VERSIONS,
    Coordinate,
    KeyReport,
    LogLine,
    Member,
    MemberEvent,
    QueryAck,
    QueryAnswer,
    QueryEvent,
    Stats,
    UserEvent,
    Versions,
    text_of,
)

Reader = Callable[[Unpacking], Partial[Message]]


# --- fields ------------------------------------------------------------------------------------------------------


def as_map(item: object, where: str) -> Map:
    """Return a decoded object that must be a map."""
    if not isinstance(item, dict):
        raise OutOfStep(f"{where} is no map but {type(item).__name__}")
    return item


def field[Value](item: Map, key: bytes, kind: type[Value], where: str) -> Value:
    """Return the value of a key, which must be there and exactly of this kind."""
    value = item.get(key)
    if type(value) is not kind:  # exactly: a bool is no number here
        found = "absent" if key not in item else type(value).__name__
        raise OutOfStep(f"{key.decode()} of {where} is no {kind.__name__} but {found}")
    return value


def _bytes_or_nil(item: Map, key: bytes, where: str) -> bytes:
    # Go encodes an empty slice as nil.
    return b"" if item.get(key) is None else field(item, key, bytes, where)


# --- members -----------------------------------------------------------------------------------------------------


def read_members(input_: Unpacking) -> Partial[Message]:
    """Read the one body that is large: member by member, so that only what is used of each is held."""
    records: tuple[Member, ...] | None = None
    where = "the body of `members`"
    for _ in range((yield from input_.open_map(where))):
        if (yield from input_.item(where)) != b"Members":
            yield from input_.skip()
            continue
        records = yield from _read_member_list(input_, "Members of `members`")
    if records is None:
        raise OutOfStep("Members of `members` is absent")
    return Members(records)


def _read_member_list(input_: Unpacking, where: str) -> Partial[tuple[Member, ...]]:
    count = yield from input_.open_list(where)
    seen = input_.seen
    members = list[Member]()
    for raw in input_.raw_items(count):
        if raw is None:
            yield
        elif raw in seen.by_bytes:
            members.append(seen.by_bytes[raw])
        else:
            member = _read_member(as_map(input_.decode(raw, "a member"), "a member"))
            members.append(seen.keep(raw, member))
    return tuple(members)


def _read_member(item: Map) -> Member:
    name = item.get(b"Name")
    address = item.get(b"Addr")
    port = item.get(b"Port")
    tags = item.get(b"Tags")
    status = item.get(b"Status")
    # Go encodes an empty slice or map that was never made as nil.
    address = b"" if address is None else address
    tags = {} if tags is None else tags
    try:
        versions = _versions(_version_numbers(item))
    except KeyError:
        versions = NO_VERSIONS
    except TypeError:  # a map or list cannot be looked up
        raise OutOfStep("the versions of a member are no numbers") from None
    if (  # one condition, as this runs for each of ten thousand members
        type(name) is bytes
        and type(address) is bytes
        and type(port) is int
        and type(tags) is dict
        and type(status) is bytes
    ):
        return Member(name, address, port, _checked_tags(tags), status, versions)
    raise OutOfStep(_misfit(item))


def _misfit(item: Map) -> str:
    """Return which field of a member has another shape."""
    kinds: tuple[tuple[bytes, type], ...] = ((b"Name", bytes), (b"Port", int), (b"Status", bytes))
    nilable: tuple[tuple[bytes, type], ...] = ((b"Addr", bytes), (b"Tags", dict))
    for key, kind in (*kinds, *(each for each in nilable if item.get(each[0]) is not None)):
        if type(item.get(key)) is not kind:
            found = "absent" if key not in item else type(item[key]).__name__
            return f"{key.decode()} of a member is no {kind.__name__} but {found}"
    return "a member has another shape"


def _checked_tags(tags: dict[bytes, bytes]) -> dict[bytes, bytes]:
    for value in tags.values():
        if type(value) is not bytes:
            raise OutOfStep("Tags of a member hold a value that is no string")
    return tags  # the decoder allows only bytes as keys


_version_numbers: Final = itemgetter(
    b"ProtocolMin", b"ProtocolMax", b"ProtocolCur", b"DelegateMin", b"DelegateMax", b"DelegateCur"
)


@lru_cache(maxsize=64)  # a cluster has a few combinations, and each member one of them
def _versions(numbers: tuple[object, ...]) -> Versions:
    if not all(type(number) is int for number in numbers):
        raise OutOfStep("the versions of a member are no numbers")
    return Versions(*numbers)  # type: ignore[arg-type]  # the line above checked each


# --- counters, joins, keys, coordinates --------------------------------------------------------------------------

_TRUTH: Final[Mapping[object, bool]] = {b"true": True, b"false": False}

# Between them they move with every join, leave, crash and reap; health_score is here because a table carries it. The
# second to fourth are `Stats.counts`.
_MARKS: Final = (b"member_time", b"members", b"failed", b"left", b"event_time", b"health_score")


def _read_stats(body: Map) -> Message:
    serf = as_map(body.get(b"serf"), "serf in `stats`")
    mark = tuple(field(serf, key, bytes, "serf in `stats`") for key in _MARKS)
    score = mark[-1]
    if not (score.isdigit() and len(score) < 4):
        raise OutOfStep(f"health_score of serf in `stats` is no small number: {score[:20]!r}")
    agent = field(as_map(body.get(b"agent"), "agent in `stats`"), b"name", bytes, "agent in `stats`")
    return Stats(mark, int(score), agent, _TRUTH.get(serf.get(b"encrypted")), body)


def _read_joined(body: Map) -> Message:
    return Joined(field(body, b"Num", int, "`join`"))


def _read_keys(input_: Unpacking) -> Partial[Message]:
    """Read a report on keys, whose messages can be as many as there are nodes."""
    where = "the report on keys"
    numbers: dict[object, object] = {}
    large: dict[object, dict[bytes, object]] = {b"Messages": {}, b"Keys": {}}
    for _ in range((yield from input_.open_map(where))):
        key = yield from input_.item(where)
        if key in large:
            large[key] = yield from _read_large_map(input_, f"{key!r} of {where}")
        else:
            numbers[key] = yield from input_.item(where)
    return KeyReport(
        keys={text_of(key): _number(count, where) for key, count in large[b"Keys"].items()},
        messages={text_of(name): _text(words, where) for name, words in large[b"Messages"].items()},
        nodes=field(numbers, b"NumNodes", int, where),
        responses=field(numbers, b"NumResp", int, where),
        errors=field(numbers, b"NumErr", int, where),
    )


def _read_large_map(input_: Unpacking, where: str) -> Partial[dict[bytes, object]]:
    if (yield from input_.take_nil()):  # so does Go encode a map that was never made
        return {}
    entries: dict[bytes, object] = {}
    for _ in range((yield from input_.open_map(where, MAX_LIST_ITEMS))):
        key = yield from input_.item(where)
        if type(key) is not bytes:
            raise OutOfStep(f"{where} has a key that is no string")
        entries[key] = yield from input_.item(where)
    return entries


def _number(value: object, where: str) -> int:
    if type(value) is not int:
        raise OutOfStep(f"{where} has a count that is no number")
    return value


def _text(value: object, where: str) -> str:
    if type(value) is not bytes:
        raise OutOfStep(f"{where} has a message that is no string")
    return text_of(value)


def _read_located(input_: Unpacking) -> Partial[Message]:
    where = "`get-coordinate`"
    known: object = None
    coordinate: Coordinate | None = None
    for _ in range((yield from input_.open_map(where))):
        key = yield from input_.item(where)
        if key == b"Coord":
            coordinate = yield from _read_coordinate(input_)
        elif key == b"Ok":
            known = yield from input_.item(where)
        else:
            yield from input_.skip()
    if type(known) is not bool or coordinate is None:
        raise OutOfStep(f"Ok or Coord of {where} is absent or of another kind")
    return Located(coordinate if known else None)


def _read_coordinate(input_: Unpacking) -> Partial[Coordinate]:
    where = "Coord of `get-coordinate`"
    numbers: dict[object, object] = {}
    vector: list[float] = []
    for _ in range((yield from input_.open_map(where))):
        key = yield from input_.item(where)
        if key != b"Vec":
            numbers[key] = yield from input_.item(where)
        elif not (yield from input_.take_nil()):
            for _ in range((yield from input_.open_list(where))):
                number = yield from input_.item(where)
                vector.append(field({b"Vec": number}, b"Vec", float, where))
    error, adjustment, height = (field(numbers, key, float, where) for key in (b"Error", b"Adjustment", b"Height"))
    return Coordinate(tuple(vector), error, adjustment, height)


# --- records of subscriptions ------------------------------------------------------------------------------------


def read_event(input_: Unpacking) -> Partial[Message]:
    """Read a record of `stream`: a member event, a user event or a query."""
    where = "an event"
    fields: Map = {}
    members: tuple[Member, ...] = ()
    for _ in range((yield from input_.open_map(where))):
        key = yield from input_.item(where)
        if key == b"Members":
            members = yield from _read_member_list(input_, "Members of an event")
        else:
            fields[key] = yield from input_.item(where)
    kind = text_of(field(fields, b"Event", bytes, where))
    if kind.startswith("member-"):
        return MemberEvent(kind, members)
    if kind not in {"user", "query"}:
        raise OutOfStep(f"Event of an event is none that there is: {kind[:20]!r}")
    name = text_of(field(fields, b"Name", bytes, where))
    payload = _bytes_or_nil(fields, b"Payload", where)
    ltime = field(fields, b"LTime", int, where)
    if kind == "user":
        return UserEvent(name, payload, field(fields, b"Coalesce", bool, where), ltime)
    return QueryEvent(field(fields, b"ID", int, where), name, payload, ltime)


def _read_log_line(body: Map) -> Message:
    return LogLine(text_of(field(body, b"Log", bytes, "a log line").rstrip(b"\n")))


def _read_query(body: Map) -> Message:
    kind = field(body, b"Type", bytes, "`query`")
    if kind == b"done":
        return QueryEnded()
    sender = field(body, b"From", bytes, "`query`")
    if not sender:
        # As a query ends, the agent may read its closed channels, and send hundreds of records without a sender.
        return RecordSkipped(Command.QUERY)
    if kind == b"ack":
        return QueryAck(sender)
    if kind == b"response":
        return QueryAnswer(sender, _bytes_or_nil(body, b"Payload", "`query`"))
    raise OutOfStep(f"Type of `query` is none that there is: {kind[:20]!r}")


# --- which reader ------------------------------------------------------------------------------------------------


def _read_whole(where: str, read: Callable[[Map], Message], input_: Unpacking) -> Partial[Message]:
    """Read a body that is decoded as one small map."""
    return read((yield from input_.map(where)))


REPLIES: Final[Mapping[Command, Reader]] = {
    Command.MEMBERS: read_members,
    Command.MEMBERS_FILTERED: read_members,
    Command.STATS: partial(_read_whole, "the body of `stats`", _read_stats),
    Command.JOIN: partial(_read_whole, "the body of `join`", _read_joined),
    Command.GET_COORDINATE: _read_located,
    Command.INSTALL_KEY: _read_keys,
    Command.USE_KEY: _read_keys,
    Command.REMOVE_KEY: _read_keys,
    Command.LIST_KEYS: _read_keys,
}
"""The commands whose replies have a body."""

REPLIES_THOUGH_REFUSED: Final = frozenset(
    {Command.JOIN, Command.INSTALL_KEY, Command.USE_KEY, Command.REMOVE_KEY, Command.LIST_KEYS}
)
"""Those whose refusals have one too."""

RECORDS: Final[Mapping[Command, Reader]] = {
    Command.STREAM: read_event,
    Command.MONITOR: partial(_read_whole, "the body of `monitor`", _read_log_line),
    Command.QUERY: partial(_read_whole, "the body of `query`", _read_query),
}
"""The commands after whose replies records come."""
