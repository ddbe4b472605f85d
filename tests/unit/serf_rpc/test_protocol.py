"""The bytes of Serf's RPC: as a real agent sent them, and as no agent should."""

import contextlib
import itertools
import random

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from serf_rpc import requests
from serf_rpc.bodies import REPLIES
from serf_rpc.errors import OutOfStep
from serf_rpc.messages import Accepted, Joined, Members, Message, QueryEnded, RecordSkipped, Refused
from serf_rpc.protocol import AUTH_REQUIRED, Wire
from serf_rpc.requests import Command
from serf_rpc.unpacking import MAX_MESSAGE_BYTES
from serf_rpc.values import Member, QueryAck, QueryAnswer, Stats, Versions
from tests.fixtures.serf.record import CONVERSATIONS, HOSTILE_NAME, HOSTILE_TAGS, RAW_NAME, RAW_TAGS, recorded
from tests.support.memory import PeakMemory

# The messages of each recorded conversation, without events and log lines.
EXPECTED_TYPES: dict[str, list[type[Message]]] = {
    "handshake": [Accepted],
    "auth": [Accepted, Accepted],
    "auth_refused": [Accepted, Refused],
    "members": [Accepted, Accepted, Members],
    "members_ipv6": [Accepted, Members],
    "stats": [Accepted, Accepted, Stats],
    "stream": [Accepted, Accepted, Accepted],
    "monitor": [Accepted, Accepted, Accepted],
    "join": [Accepted, Accepted, Joined],
    "join_refused": [Accepted, Accepted, Refused],
    "query": [Accepted, Accepted, QueryAck, QueryAnswer, QueryEnded, Members],
    "query_unanswered": [Accepted, Accepted, QueryAck, QueryEnded],
    "query_refused": [Accepted, Refused],
    "session": [Accepted, Accepted, Accepted, Accepted, Stats, Members, Refused, Stats],
}


def asked(name: str) -> Wire:
    """Return a wire that has sent the requests of the recorded conversation."""
    wire = Wire()
    for request in CONVERSATIONS[name]:
        wire.request(request)
    return wire


def take(wire: Wire, data: bytes) -> list[Message]:
    """Feed the wire and return its messages."""
    return list(wire.receive(data))


def pieces(data: bytes, cuts: list[int]) -> list[bytes]:
    """Cut `data` at these positions."""
    edges = [0, *sorted(cuts), len(data)]
    return [data[start:end] for start, end in itertools.pairwise(edges)]


def messages_of(name: str) -> list[Message]:
    """Return all messages of a recorded conversation."""
    return take(asked(name), recorded(name))


def body_of(command: Command, body: object) -> list[Message]:
    """Answer the one request of `command` with this body."""
    wire = Wire()
    wire.request(requests.Request(command))
    return take(wire, msgpack.packb({"Error": "", "Seq": 1}) + msgpack.packb(body))


MEMBER = {"Name": "n", "Addr": b"\x7f\0\0\1", "Port": 7946, "Tags": {"a": "b"}, "Status": "alive"}
LARGE_MAP = {str(number): "" for number in range(257)}
AGENT = {"name": "local"}
SERF = {"member_time": "1", "members": "1", "failed": "0", "left": "0", "event_time": "1", "health_score": "0"}


@pytest.mark.parametrize("name", EXPECTED_TYPES)
def test_all_replies_of_a_recorded_conversation_are_decoded(name: str) -> None:
    """Events and log lines arrive between the replies."""
    replies = [type(message) for message in messages_of(name) if not isinstance(message, RecordSkipped)]
    assert replies == EXPECTED_TYPES[name]


@pytest.mark.parametrize("name", EXPECTED_TYPES)
def test_messages_do_not_depend_on_how_the_bytes_are_split(name: str) -> None:
    """The bytes arrive at once, one by one, or in random pieces."""
    data = recorded(name)
    whole = take(asked(name), data)
    rng = random.Random(7946)  # noqa: S311  a seeded test
    cuts = [list(range(1, len(data)))] + [
        rng.sample(range(1, len(data)), rng.randrange(1, min(40, len(data)))) for _ in range(20)
    ]
    for cut in cuts:
        wire = asked(name)
        assert [message for piece in pieces(data, cut) for message in take(wire, piece)] == whole


def test_hostile_names_and_tags_arrive_unchanged() -> None:
    """Newlines, quotes, NUL and invalid UTF-8 in names and tags are bytes like any other."""
    (table,) = (message for message in messages_of("members") if isinstance(message, Members))
    by_name = {record.raw_name: record for record in table.records}
    versions = Versions(protocol_min=1, protocol_max=5, protocol=2, delegate_min=2, delegate_max=5, delegate=5)
    assert by_name[RAW_NAME] == Member(RAW_NAME, bytes((127, 78, 0, 2)), 7946, RAW_TAGS, b"alive", versions)
    hostile = by_name[HOSTILE_NAME.encode()]
    assert hostile.raw_tags == {key.encode(): value.encode() for key, value in HOSTILE_TAGS.items()}
    assert hostile.raw_address == bytes((127, 78, 0, 1))


def test_address_of_an_ipv6_member_has_16_bytes() -> None:
    (table,) = (message for message in messages_of("members_ipv6") if isinstance(message, Members))
    assert [(record.raw_name, record.raw_address) for record in table.records] == [(b"six", bytes(15) + b"\1")]


def test_refused_key_is_a_refusal_of_auth() -> None:
    """The message has the agent's reason."""
    assert messages_of("auth_refused")[-1] == Refused(Command.AUTH, "Invalid authentication token")


def test_only_the_second_answer_to_a_command_without_auth_is_out_of_step() -> None:
    """Serf takes the body of the request for another request. The first answer counts, though both arrive at once."""
    messages = asked("auth_absent").receive(recorded("auth_absent"))
    assert list(itertools.islice(messages, 2))[-1] == Refused(Command.STREAM, AUTH_REQUIRED)
    with pytest.raises(OutOfStep, match="fits no request"):
        next(messages)


def test_body_of_a_refused_join_is_read() -> None:
    """`join` sends a body even with an error, and the next reply has to be decoded."""
    wire = asked("join_refused")
    refused = take(wire, recorded("join_refused"))[-1]
    assert isinstance(refused, Refused)
    assert "connection refused" in refused.reason
    assert "\n" not in refused.reason
    wire.request(requests.Request(Command.HANDSHAKE))
    assert take(wire, msgpack.packb({"Error": "", "Seq": 4})) == [Accepted(Command.HANDSHAKE)]


def test_join_before_auth_has_no_body() -> None:
    """The agent checks the authentication before the command, so nothing follows the header."""
    wire = asked("join")
    take(wire, recorded("auth"))
    assert take(wire, msgpack.packb({"Error": AUTH_REQUIRED, "Seq": 3})) == [Refused(Command.JOIN, AUTH_REQUIRED)]


def test_events_and_log_lines_are_distinguished_by_the_seq_of_their_subscription() -> None:
    """A user event and a member event arrived on the stream, and log lines on the monitor."""
    assert messages_of("stream").count(RecordSkipped(Command.STREAM)) == 2
    assert messages_of("monitor").count(RecordSkipped(Command.MONITOR)) > 5


def test_query_has_an_acknowledgement_an_answer_and_an_end() -> None:
    """Serf ends what a handler reads with a newline, so the answer has one."""
    received, answered, ended, _ = messages_of("query")[2:]
    assert received == QueryAck(b"web1")
    assert answered == QueryAnswer(b"web1", b"drain\n")
    assert ended == QueryEnded()


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (b"no\n\t such  name", "no such name"),
        (b'node "\x1b[2J\xff\xe2\x80\xae"', r'node "\u001b[2J\xff\u202e"'),
        (b"x" * 10_000, "x" * 500),
    ],
)
def test_error_of_the_agent_is_one_bounded_line(error: bytes, reason: str) -> None:
    """It quotes names that any member may choose. Characters that cannot be printed are escaped."""
    wire = Wire()
    wire.request(requests.auth("k"))
    assert take(wire, msgpack.packb({"Error": error, "Seq": 1})) == [Refused(Command.AUTH, reason)]


def test_record_of_a_query_that_has_ended_is_out_of_step() -> None:
    """Its Seq is forgotten, so that the memory of a long conversation does not grow."""
    wire = asked("query")
    take(wire, recorded("query"))
    with pytest.raises(OutOfStep, match="Seq 2"):
        take(wire, msgpack.packb({"Error": "", "Seq": 2}))


@pytest.mark.parametrize(
    ("record", "meaning"),
    [
        ({"Type": "ack", "From": "a", "Payload": None}, QueryAck(b"a")),
        ({"Type": "response", "From": "a", "Payload": b"\xff\n"}, QueryAnswer(b"a", b"\xff\n")),
        ({"Type": "response", "From": "a", "Payload": None}, QueryAnswer(b"a", b"")),
        ({"Type": "done", "From": "", "Payload": None}, QueryEnded()),
        ({"Type": "ack", "From": "", "Payload": None}, RecordSkipped(Command.QUERY)),
        ({"Type": "response", "From": "", "Payload": None}, RecordSkipped(Command.QUERY)),
        ({"Type": "nod", "From": "a"}, "Type of `query` is none that there is: b'nod'"),
        ({"From": "a"}, "Type of `query` is no bytes but absent"),
        ({"Type": "ack"}, "From of `query` is no bytes but absent"),
        ({"Type": "response", "From": "a", "Payload": 7}, "Payload of `query` is no bytes but int"),
    ],
)
def test_record_of_a_query_is_decoded_by_its_type(record: object, meaning: Message | str) -> None:
    """There are three types. Other types and fields are out of step. Records without a sender are skipped."""
    wire = Wire()
    wire.request(requests.query("q", b"", nodes=["a"], within=1.0))
    data = msgpack.packb({"Error": "", "Seq": 1})
    assert take(wire, data) == [Accepted(Command.QUERY)]
    if isinstance(meaning, str):
        with pytest.raises(OutOfStep, match=meaning):
            take(wire, data + msgpack.packb(record))
    else:
        assert take(wire, data + msgpack.packb(record)) == [meaning]


def test_query_has_its_member_and_its_timeout() -> None:
    """The member is given by its Serf name, the timeout in nanoseconds, and the payload as bytes."""
    unpacker = msgpack.Unpacker()
    unpacker.feed(Wire().request(requests.query("state", b"drain", nodes=["web1-a1"], within=2.5)))
    assert list(unpacker)[1] == {
        "Name": "state",
        "Payload": b"drain",
        "FilterNodes": ["web1-a1"],
        "RequestAck": True,
        "Timeout": 2_500_000_000,
    }


def test_record_with_an_error_is_out_of_step() -> None:
    """Serf sends no errors on a subscription, so it is unknown if a body would follow."""
    wire = asked("stream")
    take(wire, recorded("stream"))
    with pytest.raises(OutOfStep, match="Seq 3"):
        take(wire, msgpack.packb({"Error": "lost", "Seq": 3}))


def test_stats_have_the_health_score_a_mark_and_the_name() -> None:
    """Serf sends the score as text. Equal counters have equal marks."""
    (stats,) = (message for message in messages_of("stats") if isinstance(message, Stats))
    assert stats.health_score == 0
    assert stats.raw_agent != b""
    again = body_of(Command.STATS, {"serf": SERF, "agent": AGENT})
    assert again == body_of(Command.STATS, {"serf": SERF, "agent": AGENT, "tags": {"new": "tag"}})


@pytest.mark.parametrize(("value", "encrypted"), [("true", True), ("false", False), ("perhaps", None), (None, None)])
def test_stats_show_if_gossip_is_encrypted(value: str | None, encrypted: bool | None) -> None:  # noqa: FBT001
    """An agent that sends no value or an unknown one is not taken for an unencrypted one."""
    serf = SERF | ({} if value is None else {"encrypted": value})
    (stats,) = body_of(Command.STATS, {"serf": serf, "agent": AGENT})
    assert isinstance(stats, Stats)
    assert stats.encrypted is encrypted


@pytest.mark.parametrize("counter", sorted(SERF))
def test_each_counter_changes_the_mark(counter: str) -> None:
    """A change of any counter of members is a reason to read the table."""
    (before,) = body_of(Command.STATS, {"serf": SERF, "agent": AGENT})
    (after,) = body_of(Command.STATS, {"serf": SERF | {counter: "5"}, "agent": AGENT})
    assert isinstance(before, Stats)
    assert isinstance(after, Stats)
    assert before.mark != after.mark


def test_member_without_tags_or_address_is_valid() -> None:
    """Go encodes a slice or map that was never made as nil. One such member must not hide the others."""
    (table,) = body_of(Command.MEMBERS, {"Members": [MEMBER | {"Addr": None, "Tags": None}]})
    assert table == Members((Member(b"n", b"", 7946, {}, b"alive"),))


def test_unknown_fields_are_ignored() -> None:
    """A newer agent may send them, of any type, before the members or after them."""
    body = {"New": [1, {"a": [2]}], "Members": [MEMBER | {"More": 7}], "Newer": {"b": 1}}
    assert body_of(Command.MEMBERS, body) == body_of(Command.MEMBERS, {"Members": [MEMBER]})


@pytest.mark.parametrize("field", sorted(MEMBER))
@pytest.mark.parametrize("value", [True, "absent", [], 1.5])
def test_error_for_an_invalid_member_names_the_field(field: str, value: object) -> None:
    """A field that is missing or has another type is out of step."""
    member: dict[str, object] = {**MEMBER, field: value}
    if value == "absent":
        del member[field]
    if value == "absent" and field in {"Addr", "Tags"}:
        assert body_of(Command.MEMBERS, {"Members": [member]})
        return
    found = "absent" if value == "absent" else type(value).__name__
    with pytest.raises(OutOfStep, match=rf"^{field} of a member is no \w+ but {found}$|undecodable"):
        body_of(Command.MEMBERS, {"Members": [member]})


@pytest.mark.parametrize(
    ("command", "body", "problem"),
    [
        (Command.MEMBERS, {}, "Members of `members` is absent"),
        (Command.MEMBERS, {"Members": {}}, "Members of `members` is no list"),
        (Command.MEMBERS, {"Members": [1]}, "a member is no map"),
        (Command.MEMBERS, {"Members": [[1]]}, "a member: undecodable bytes"),
        (Command.MEMBERS, {"Members": [MEMBER | {"Tags": {"a": 1}}]}, "Tags of a member"),
        (Command.MEMBERS, [], "the body of `members` is no map"),
        (Command.MEMBERS, {(1,): 1}, "the body of `members`: undecodable bytes"),
        (Command.MEMBERS, {"Members": [{"Tags": LARGE_MAP}]}, r"a member: undecodable bytes: 257 exceeds max_map_len"),
        (Command.MEMBERS, LARGE_MAP, "the body of `members` is a map of 257 entries; 256 are the most"),
        (Command.STATS, LARGE_MAP, "the body of `stats` is a map of 257 entries; 256 are the most"),
        (Command.STATS, [], "the body of `stats` is no map"),
        (Command.STATS, {}, "serf in `stats` is no map"),
        (Command.STATS, {"serf": {}}, "member_time of serf in `stats`"),
        (Command.STATS, {"serf": SERF | {"health_score": "-1"}}, "health_score of serf in `stats` is no small number"),
        (
            Command.STATS,
            {"serf": SERF | {"health_score": "1000"}},
            "health_score of serf in `stats` is no small number",
        ),
        (Command.STATS, {"serf": SERF | {"health_score": "9" * 5000}}, "health_score of serf in `stats`"),
        (Command.STATS, {"serf": SERF}, "agent in `stats` is no map"),
        (Command.STATS, {"serf": SERF, "agent": {}}, "name of agent in `stats`"),
        (Command.JOIN, {"Num": "1"}, "Num of `join` is no int but bytes"),
        (Command.JOIN, [], "the body of `join` is no map"),
    ],
)
def test_error_for_an_invalid_body_names_the_problem(command: Command, body: object, problem: str) -> None:
    """The agent's data is never used without a check."""
    with pytest.raises(OutOfStep, match=f"^{problem}"):
        body_of(command, body)


@pytest.mark.parametrize(
    "header",
    [
        {"Error": "", "Seq": 99},
        {"Error": ""},
        {"Seq": 1},
        {"Error": 1, "Seq": 1},
        {"Error": "", "Seq": True},
        {"Error": "", "Seq": "1"},
        [],
        None,
        7,
        {},
    ],
)
def test_invalid_header_is_out_of_step(header: object) -> None:
    """An unknown Seq or a header of another shape ends the conversation."""
    with pytest.raises(OutOfStep):
        take(asked("handshake"), msgpack.packb(header))


@pytest.mark.parametrize(
    ("header", "reason"),
    [([], "a header is no map"), ({"Error": 1, "Seq": 1}, "Error of a header"), ({"Error": ""}, "Seq of a header")],
)
def test_error_for_an_invalid_header_names_the_problem(header: object, reason: str) -> None:
    with pytest.raises(OutOfStep, match=rf"^{reason}\b"):
        take(asked("handshake"), msgpack.packb(header))


def test_second_reply_to_a_request_is_out_of_step() -> None:
    wire = asked("handshake")
    take(wire, recorded("handshake"))
    with pytest.raises(OutOfStep, match="Seq 1"):
        take(wire, recorded("handshake"))


def test_requests_are_numbered_and_use_str() -> None:
    """Serf closes the connection if a key or command is sent as bytes, so every text is a msgpack str."""
    wire = Wire()
    sent = [wire.request(requests.auth("ké")), wire.request(requests.members())]
    unpacker = msgpack.Unpacker()
    unpacker.feed(b"".join(sent))
    assert list(unpacker) == [
        {"Command": "auth", "Seq": 1},
        {"AuthKey": "ké"},
        {"Command": "members", "Seq": 2},
    ]


def waiting_for_members() -> Wire:
    """Return a wire that has asked for the members, and has read the header of the reply."""
    wire = Wire()
    wire.request(requests.members())
    assert take(wire, msgpack.packb({"Error": "", "Seq": 1})) == []
    return wire


def test_message_without_an_end_is_out_of_step_at_the_limit() -> None:
    """Such a message must not use more memory than the limit."""
    wire = waiting_for_members()
    take(wire, b"\x81\xa7Members\xdd\x00\x00\x01\x00\xde\x01\x00")  # 256 members, the first a map of 256 …
    filler = b"\xdb\x00\x00\xff\xfb" + b"x" * 65_531  # … strings of 64 KiB
    for _ in range(MAX_MESSAGE_BYTES // len(filler) - 1):
        assert take(wire, filler) == []
    with pytest.raises(OutOfStep, match="more than"):
        take(wire, filler)


@pytest.mark.parametrize(
    "start",
    [b"\xdd\xff\xff\xff\xff", b"\xdf\xff\xff\xff\xff", b"\x81\xa0" + b"\x91" * 5000, b"\xc1", b"\x81\xc1"],
    ids=["list", "map", "depth", "unknown", "unknown-key"],
)
def test_announced_length_above_the_limits_is_out_of_step(start: bytes) -> None:
    """The conversation ends before memory is allocated. This also holds for the depth and for unknown bytes."""
    with pytest.raises(OutOfStep, match=r"undecodable bytes: \w+|a header is"):
        take(asked("handshake"), start)


def members_of(*items: bytes) -> bytes:
    """Return a list of these encoded members."""
    header: bytes = msgpack.Packer().pack_array_header(len(items))
    return header + b"".join(items)


EMPTY_MAPS: dict[str, object] = {f"{n:02x}": {} for n in range(256)}
MANY_TAGS = {f"{n:02x}": "" for n in range(171)}
LONG_LIST = b"\xdc\xff\xff"
BOMBS = {
    "lists of empty maps": (members_of(*[LONG_LIST + b"\x80" * 65_535] * 255), "max_array_len"),
    "a list of numbers in a member": (members_of(b"\x81\xa1x" + LONG_LIST + b"\xd0\x80" * 65_535), "max_array_len"),
    "nested lists, each announced long": (members_of(b"\x81\xa1x" + LONG_LIST * 5_000), "StackError"),
    "maps of empty maps": (
        members_of(*[msgpack.packb({"x": EMPTY_MAPS, **MEMBER, "Port": n}) for n in range(4_000)]),
        "map entries",
    ),
    "members with many tags": (
        members_of(*[msgpack.packb(MEMBER | {"Tags": MANY_TAGS, "Port": n}) for n in range(6_000)]),
        "map entries",
    ),
    "a member with too many tags": (
        members_of(msgpack.packb(MEMBER | {"Tags": {f"{n:03x}": "" for n in range(257)}})),
        "max_map_len",
    ),
    "too many members": (b"\xdd\x00\x01\x00\x01", "a list of 65537 items"),
}


@pytest.mark.parametrize("bomb", BOMBS)
def test_number_of_objects_in_a_message_is_bounded(bomb: str) -> None:
    """One byte on the wire can be an object of 64 bytes, so a message of 16 MB could use a gigabyte."""
    wire = waiting_for_members()
    body, reason = BOMBS[bomb]
    memory = PeakMemory()
    with pytest.raises(OutOfStep, match=reason):
        take(wire, b"\x81\xa7Members" + body)
    assert memory.grown_bytes < 200 * 1024 * 1024


def test_ten_thousand_members_with_twenty_tags_are_within_the_limits() -> None:
    """This is far more than the cluster of any balancer."""
    tags = {f"tag{n}": f"value{n}" for n in range(20)}
    (table,) = body_of(
        Command.MEMBERS, {"Members": [MEMBER | {"Name": f"n{n}" * 20, "Tags": tags} for n in range(10_000)]}
    )
    assert isinstance(table, Members)
    assert len(table.records) == 10_000
    assert len(table.records[-1].raw_tags) == 20


def test_lack_of_memory_is_out_of_step(monkeypatch: pytest.MonkeyPatch) -> None:
    """It ends the conversation and not the process."""

    def fails(*_args: object, **_options: object) -> object:
        raise MemoryError

    monkeypatch.setattr(msgpack, "unpackb", fails)
    with pytest.raises(OutOfStep, match="no memory"):
        take(asked("handshake"), recorded("handshake"))


msgpack_values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats() | st.binary(max_size=9) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=8,
)


@given(st.lists(st.binary(max_size=60), max_size=4), st.sampled_from(sorted(CONVERSATIONS)))
def test_arbitrary_bytes_raise_only_out_of_step(data: list[bytes], name: str) -> None:
    wire = asked(name)
    try:
        for piece in data:
            assert all(isinstance(message, Message) for message in take(wire, piece))
    except OutOfStep:
        pass


@given(st.sampled_from(sorted(REPLIES, key=lambda command: command.value)), msgpack_values)
def test_arbitrary_body_raises_only_out_of_step(command: Command, body: object) -> None:
    with contextlib.suppress(OutOfStep):
        assert len(body_of(command, body)) == 1


@given(st.sampled_from(sorted(EXPECTED_TYPES)), st.data())
def test_recorded_conversation_with_a_wrong_byte_raises_only_out_of_step(name: str, data: st.DataObject) -> None:
    whole = bytearray(recorded(name))
    whole[data.draw(st.integers(0, len(whole) - 1))] = data.draw(st.integers(0, 255))
    with contextlib.suppress(OutOfStep):
        assert all(isinstance(message, Message) for message in take(asked(name), bytes(whole)))
