"""The bodies of replies and records: as a real agent sends them, and of shapes that no agent should send."""

import contextlib
from ipaddress import ip_address

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from serf_rpc import requests
from serf_rpc.errors import AuthRefused, AuthRequired, CommandRefused, KeysRefused, OutOfStep
from serf_rpc.messages import Accepted, Joined, Located, Members, Message, RecordSkipped, Refused
from serf_rpc.protocol import AUTH_REQUIRED, MAX_STOPPED, Wire
from serf_rpc.refusals import refusal
from serf_rpc.requests import Command, Reading, Request
from serf_rpc.values import (
    NO_VERSIONS,
    Coordinate,
    KeyReport,
    LogLine,
    Member,
    MemberEvent,
    QueryEvent,
    Stats,
    UserEvent,
)

MEMBER = {"Name": "n", "Addr": b"\x7f\0\0\1", "Port": 7946, "Tags": {"a": "b"}, "Status": "alive"}
KEYS = {"Messages": None, "Keys": None, "NumNodes": 2, "NumErr": 0, "NumResp": 2}
COORDINATE = {"Vec": [0.25, -0.5], "Error": 1.5, "Adjustment": -0.125, "Height": 0.0625}
USER = {"Event": "user", "LTime": 3, "Name": "deploy", "Payload": b"v1", "Coalesce": True}
LIST = (1,)
"""A list as the key of a map, which is an error in every body."""
QUERY = {"Event": "query", "ID": 7, "LTime": 3, "Name": "load", "Payload": None}


def header(seq: int = 1, error: str = "") -> bytes:
    """Return the header of a reply or record."""
    data: bytes = msgpack.packb({"Error": error, "Seq": seq})
    return data


def reply_to(request: Request, body: object, error: str = "") -> Message:
    """Answer a request with this body, and return the message."""
    wire = Wire()
    wire.request(request)
    (message,) = wire.receive(header(error=error) + msgpack.packb(body))
    return message


def record_of(request: Request, body: object) -> Message:
    """Accept a subscription, send this record for it, and return the message."""
    wire = Wire()
    wire.request(request)
    accepted, record = wire.receive(header() + header() + msgpack.packb(body))
    assert accepted == Accepted(request.command)
    return record


# --- keys --------------------------------------------------------------------------------------------------------


def test_report_on_keys_has_counts_and_messages() -> None:
    """Go encodes maps that were never made as nil."""
    assert reply_to(requests.list_keys(), KEYS) == KeyReport({}, {}, nodes=2, responses=2, errors=0)
    full = KEYS | {"Keys": {"k=": 2}, "Messages": {"web1": "no", b"\xff": "\n"}, "NumErr": 1}
    report = reply_to(requests.list_keys(), full)
    assert report == KeyReport({"k=": 2}, {"web1": "no", "\udcff": "\n"}, nodes=2, responses=2, errors=1)


def test_report_on_keys_can_have_a_message_of_each_node() -> None:
    """A cluster may have more nodes than other maps of the protocol may have entries."""
    report = reply_to(requests.use_key("k"), KEYS | {"Messages": {f"web{number}": "no" for number in range(5_000)}})
    assert isinstance(report, KeyReport)
    assert len(report.messages) == 5_000


@pytest.mark.parametrize(
    "request_", [requests.install_key("k"), requests.use_key("k"), requests.remove_key("k"), requests.list_keys()]
)
def test_refusal_of_a_command_about_keys_contains_the_report(request_: Request) -> None:
    """The agent sends the report together with the error."""
    refused = reply_to(request_, KEYS | {"NumErr": 2, "Messages": {"web1": "no"}}, error="2/2 nodes reported failure")
    assert isinstance(refused, Refused)
    error = refusal(refused)
    assert isinstance(error, KeysRefused)
    assert error.report.messages == {"web1": "no"}
    assert str(error) == f"`{request_.command.value}` was refused: 2/2 nodes reported failure"


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (KEYS | {"NumNodes": "2"}, "NumNodes of the report on keys is no int but bytes"),
        (KEYS | {"NumResp": None}, "NumResp of the report on keys is no int but NoneType"),
        (KEYS | {"NumErr": 1.5}, "NumErr of the report on keys is no int but float"),
        (KEYS | {"Keys": {"k": "2"}}, "the report on keys has a count that is no number"),
        (KEYS | {"Keys": {"k": True}}, "the report on keys has a count that is no number"),
        (KEYS | {"Messages": {"web1": 2}}, "the report on keys has a message that is no string"),
        (KEYS | {"Messages": {1: "no"}}, "b'Messages' of the report on keys has a key that is no string"),
        (KEYS | {"Messages": [1]}, "b'Messages' of the report on keys is no map"),
        (KEYS | {"Messages": {"web1": [1]}}, "b'Messages' of the report on keys: undecodable bytes"),
        (KEYS | {"NumErr": [1]}, "the report on keys: undecodable bytes"),
        (KEYS | {LIST: 1}, "the report on keys: undecodable bytes"),
        (KEYS | {"Keys": {LIST: 1}}, "b'Keys' of the report on keys: undecodable bytes"),
        ([], "the report on keys is no map"),
        ({}, "NumNodes of the report on keys is no int but absent"),
    ],
)
def test_error_for_an_invalid_report_on_keys_names_the_problem(body: object, words: str) -> None:
    """The agent's data is never used without a check."""
    with pytest.raises(OutOfStep, match=f"^{words}"):
        reply_to(requests.list_keys(), body)


# --- coordinates -------------------------------------------------------------------------------------------------


def test_only_a_known_member_has_a_coordinate() -> None:
    """For an unknown member the agent sends a coordinate without content."""
    located = reply_to(requests.get_coordinate("a"), {"Coord": COORDINATE, "Ok": True, "New": "field"})
    assert located == Located(Coordinate((0.25, -0.5), error=1.5, adjustment=-0.125, height=0.0625))
    unknown = reply_to(requests.get_coordinate("b"), {"Coord": COORDINATE | {"Vec": None}, "Ok": False})
    assert unknown == Located(None)


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ({"Coord": COORDINATE}, "Ok or Coord of `get-coordinate` is absent"),
        ({"Ok": True}, "Ok or Coord of `get-coordinate` is absent"),
        ({"Coord": COORDINATE, "Ok": 1}, "Ok or Coord of `get-coordinate` is absent"),
        ({"Coord": COORDINATE, "Ok": [1]}, "`get-coordinate`: undecodable bytes"),
        ({"Coord": COORDINATE | {"Vec": [1]}, "Ok": True}, "Vec of Coord of `get-coordinate` is no float but int"),
        ({"Coord": COORDINATE | {"Vec": [[1]]}, "Ok": True}, "Coord of `get-coordinate`: undecodable bytes"),
        ({"Coord": COORDINATE | {"Vec": {}}, "Ok": True}, "Coord of `get-coordinate` is no list"),
        ({"Coord": COORDINATE | {"Height": None}, "Ok": True}, "Height of Coord of `get-coordinate` is no float"),
        ({"Coord": COORDINATE | {"Error": [1]}, "Ok": True}, "Coord of `get-coordinate`: undecodable bytes"),
        ({"Coord": [], "Ok": True}, "Coord of `get-coordinate` is no map"),
        ({"Coord": {LIST: 1}, "Ok": True}, "Coord of `get-coordinate`: undecodable bytes"),
        ({LIST: 1}, "`get-coordinate`: undecodable bytes"),
        ([], "`get-coordinate` is no map"),
    ],
)
def test_error_for_an_invalid_coordinate_names_the_problem(body: object, words: str) -> None:
    """The agent's data is never used without a check."""
    with pytest.raises(OutOfStep, match=f"^{words}"):
        reply_to(requests.get_coordinate("a"), body)


def test_distance_is_computed_as_in_serf() -> None:
    """It is Euclidean and includes both heights. The adjustments count while the sum is above zero."""
    one = Coordinate((0.01, 0.04), error=1.0, adjustment=0.01, height=0.001)
    two = Coordinate((0.05, 0.01), error=1.0, adjustment=0.02, height=0.002)
    assert one.distance_to(two) == two.distance_to(one) == pytest.approx(0.05 + 0.003 + 0.03)
    below = Coordinate((0.05, 0.01), error=1.0, adjustment=-1.0, height=0.002)
    assert one.distance_to(below) == pytest.approx(0.05 + 0.003)
    with pytest.raises(ValueError, match="same number of dimensions"):
        one.distance_to(Coordinate((0.0,), error=1.0, adjustment=0.0, height=0.0))


# --- events and log lines ----------------------------------------------------------------------------------------


def test_events_have_all_their_fields() -> None:
    """There are events of members, of users, and queries."""
    stream = requests.stream()
    member = Member(b"n", b"\x7f\0\0\1", 7946, {b"a": b"b"}, b"alive", NO_VERSIONS)
    joined = record_of(stream, {"Event": "member-join", "Members": [MEMBER, MEMBER]})
    assert joined == MemberEvent("member-join", (member, member))
    assert record_of(stream, USER) == UserEvent("deploy", b"v1", coalesce=True, ltime=3)
    assert record_of(stream, QUERY) == QueryEvent(7, "load", b"", 3)


def test_log_line_has_no_newline() -> None:
    """The agent sends lines with and without one."""
    assert record_of(requests.monitor(), {"Log": "2026 [INFO] serf: x\n"}) == LogLine("2026 [INFO] serf: x")
    assert record_of(requests.monitor(), {"Log": "a name with a blank \n"}) == LogLine("a name with a blank ")


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ({"Event": "other"}, "Event of an event is none that there is: 'other'"),
        ({"Members": []}, "Event of an event is no bytes but absent"),
        ({"Event": "member-join", "Members": {}}, "Members of an event is no list"),
        ({"Event": "member-join", "Members": [1]}, "a member is no map but int"),
        ({"Event": [1]}, "an event: undecodable bytes"),
        ({LIST: 1}, "an event: undecodable bytes"),
        ({"Event": "user", "LTime": 1}, "Name of an event is no bytes but absent"),
        (USER | {"Coalesce": 1}, "Coalesce of an event is no bool but int"),
        (USER | {"LTime": "1"}, "LTime of an event is no int but bytes"),
        (USER | {"Payload": 1}, "Payload of an event is no bytes but int"),
        (QUERY | {"ID": None}, "ID of an event is no int but NoneType"),
        ([], "an event is no map"),
    ],
)
def test_error_for_an_invalid_event_names_the_problem(body: object, words: str) -> None:
    """The agent's data is never used without a check."""
    with pytest.raises(OutOfStep, match=f"^{words}"):
        record_of(requests.stream(), body)


@pytest.mark.parametrize(
    ("body", "words"),
    [([], "the body of `monitor` is no map"), ({"Log": 1}, "Log of a log line is no bytes but int")],
)
def test_error_for_an_invalid_log_line_names_the_problem(body: object, words: str) -> None:
    with pytest.raises(OutOfStep, match=f"^{words}"):
        record_of(requests.monitor(), body)


@given(st.sampled_from([requests.stream(), requests.monitor(), requests.query("q", b"", within=1.0)]), st.data())
def test_arbitrary_record_raises_only_out_of_step(request_: Request, data: st.DataObject) -> None:
    keys = st.sampled_from(["Event", "Members", "Name", "Payload", "LTime", "ID", "Coalesce", "Log", "Type", "From"])
    values = st.none() | st.booleans() | st.integers(0, 9) | st.floats() | st.binary(max_size=9) | st.just("member-x")
    lists = st.lists(st.just(MEMBER) | st.dictionaries(st.sampled_from(sorted(MEMBER)), values), max_size=2)
    with contextlib.suppress(OutOfStep):
        record_of(request_, data.draw(st.dictionaries(keys, values | lists)))


# --- members -----------------------------------------------------------------------------------------------------


def test_member_has_its_name_and_tags_as_text_and_as_bytes() -> None:
    """Text that is not UTF-8 keeps its bytes, so that a command can send it to the agent again."""
    (member,) = members_of({**MEMBER, "Name": b"\xffx", "Tags": {b"\xfe": b"\xfd"}})
    assert (member.name, member.tags, member.status) == ("\udcffx", {"\udcfe": "\udcfd"}, "alive")
    assert member.address == ip_address("127.0.0.1")
    sent = Wire().request(requests.force_leave(member.name))
    unpacker = msgpack.Unpacker(raw=True)
    unpacker.feed(sent)
    assert list(unpacker)[1] == {b"Node": b"\xffx", b"Prune": False}


def test_length_of_an_address_gives_its_family() -> None:
    """The address is None where the agent sends none, or one of an unknown length."""
    addresses = [members_of({**MEMBER, "Addr": raw})[0].address for raw in (bytes(15) + b"\1", None, b"\1")]
    assert addresses == [ip_address("::1"), None, None]


@pytest.mark.parametrize("value", [None, "2", 1.5, [], {}])
def test_invalid_versions_are_out_of_step(value: object) -> None:
    """A member without versions is valid."""
    numbers = dict.fromkeys(("ProtocolMin", "ProtocolMax", "ProtocolCur", "DelegateMin", "DelegateMax"), 2)
    with pytest.raises(OutOfStep, match="versions of a member"):
        members_of({**MEMBER, **numbers, "DelegateCur": value})
    assert members_of(MEMBER)[0].versions == NO_VERSIONS
    assert members_of({**MEMBER, **numbers, "DelegateCur": 5})[0].versions.delegate == 5


def members_of(*rows: object) -> tuple[Member, ...]:
    """Answer `members` with these rows, and return the members."""
    message = reply_to(requests.members(), {"Members": list(rows)})
    assert isinstance(message, Members)
    return message.records


def test_sections_of_stats_are_text() -> None:
    """All sections are kept, but only the fields that are text."""
    serf = {"member_time": "1", "members": "1", "failed": "0", "left": "0", "event_time": "1", "health_score": "0"}
    stats = reply_to(requests.stats(), {"serf": serf, "agent": {"name": "a"}, "runtime": {"os": "linux", "n": 1}})
    assert isinstance(stats, Stats)
    assert stats.sections == {"serf": serf, "agent": {"name": "a"}, "runtime": {"os": "linux"}}


# --- stopping, and refusals --------------------------------------------------------------------------------------


def test_late_records_of_a_stopped_subscription_are_skipped() -> None:
    """The agent sends what it had collected before the stop. Other subscriptions continue."""
    wire = Wire()
    for request in (requests.stream("user"), requests.stream("user"), requests.stop(1)):
        wire.request(request)
    event = msgpack.packb(USER)
    data = header(1) + header(2) + header(3) + header(1) + event + header(2) + event
    assert list(wire.receive_numbered(data)) == [
        (1, Accepted(Command.STREAM)),
        (2, Accepted(Command.STREAM)),
        (3, Accepted(Command.STOP)),
        (1, RecordSkipped(Command.STREAM)),
        (2, UserEvent("deploy", b"v1", coalesce=True, ltime=3)),
    ]


def test_stop_of_an_unknown_subscription_changes_nothing() -> None:
    """The agent accepts any number."""
    wire = Wire()
    wire.request(requests.stop(99))
    wire.request(requests.stream())
    assert list(wire.receive(header(1) + header(2) + header(2) + msgpack.packb(USER))) == [
        Accepted(Command.STOP),
        Accepted(Command.STREAM),
        UserEvent("deploy", b"v1", coalesce=True, ltime=3),
    ]


def test_number_of_remembered_stopped_subscriptions_is_bounded() -> None:
    """The memory of a long conversation must not grow."""
    wire = Wire()
    for number in range(MAX_STOPPED + 1):
        wire.request(requests.stream())
        wire.request(requests.stop(2 * number + 1))
        list(wire.receive(header(2 * number + 1) + header(2 * number + 2)))
    late = msgpack.packb(USER)
    assert list(wire.receive(header(3) + late)) == [RecordSkipped(Command.STREAM)]
    with pytest.raises(OutOfStep, match="Seq 1"):
        list(wire.receive(header(1) + late))


def test_subscription_that_is_stopped_twice_is_forgotten_once() -> None:
    """The agent accepts the second stop, too."""
    wire = Wire()
    wire.request(requests.stream())
    for _ in range(2):
        wire.request(requests.stop(1))
    list(wire.receive(header(1) + header(2) + header(3)))
    for number in range(MAX_STOPPED):
        wire.request(requests.stream())
        wire.request(requests.stop(2 * number + 4))
        assert len(list(wire.receive(header(2 * number + 4) + header(2 * number + 5)))) == 2


@pytest.mark.parametrize(
    ("refused", "kind", "words"),
    [
        (Refused(Command.AUTH, "Invalid authentication token"), AuthRefused, "the auth key was refused: Invalid"),
        (Refused(Command.MEMBERS, AUTH_REQUIRED), AuthRequired, "an auth key is required"),
        (Refused(Command.EVENT, "too large"), CommandRefused, "`event` was refused: too large"),
    ],
)
def test_each_kind_of_refusal_is_an_error_of_its_own(refused: Refused, kind: type[Exception], words: str) -> None:
    """A missing auth key and a wrong one need different remedies."""
    error = refusal(refused)
    assert type(error) is kind
    assert str(error).startswith(words)


def test_every_command_can_be_requested() -> None:
    """The agent has 20 commands, each with the body that it expects."""
    made = (
        requests.handshake(), requests.auth("k"), requests.event("e", b"1"), requests.coalesced_event("e", b"1"),
        requests.force_leave("n"), requests.force_leave_and_prune("n"), requests.join(["a"]),
        requests.join_and_replay(["a"]), requests.members(), requests.members_filtered({"a": "b"}, "alive", "n"),
        requests.tags({"a": "b"}, ["c"]), requests.stream(), requests.monitor(), requests.stop(1), requests.leave(),
        requests.query("q", b"", within=1.5, nodes=["n"], tags={"a": "b"}, relay_factor=2), requests.respond(7, b"1"),
        requests.install_key("k"), requests.use_key("k"), requests.remove_key("k"), requests.list_keys(),
        requests.stats(), requests.get_coordinate("n"),
    )  # fmt: skip
    assert {request.command for request in made} == set(Command)
    assert {request.reading for request in made} == {Reading.WHOLE}
    assert len(Command) == 20
    bodies = [(request.command.value, request.body) for request in made if request.body is not None]
    assert bodies == [
        ("handshake", {"Version": 1}),
        ("auth", {"AuthKey": "k"}),
        ("event", {"Name": "e", "Payload": b"1", "Coalesce": False}),
        ("event", {"Name": "e", "Payload": b"1", "Coalesce": True}),
        ("force-leave", {"Node": "n", "Prune": False}),
        ("force-leave", {"Node": "n", "Prune": True}),
        ("join", {"Existing": ["a"], "Replay": False}),
        ("join", {"Existing": ["a"], "Replay": True}),
        ("members-filtered", {"Tags": {"a": "b"}, "Status": "alive", "Name": "n"}),
        ("tags", {"Tags": {"a": "b"}, "DeleteTags": ["c"]}),
        ("stream", {"Type": "*"}),
        ("monitor", {"LogLevel": "INFO"}),
        ("stop", {"Stop": 1}),
        (
            "query",
            {
                "Name": "q",
                "Payload": b"",
                "FilterNodes": ["n"],
                "RequestAck": True,
                "Timeout": 1_500_000_000,
                "FilterTags": {"a": "b"},
                "RelayFactor": 2,
            },
        ),
        ("respond", {"ID": 7, "Payload": b"1"}),
        ("install-key", {"Key": "k"}),
        ("use-key", {"Key": "k"}),
        ("remove-key", {"Key": "k"}),
        ("get-coordinate", {"Node": "n"}),
    ]


def test_refused_join_has_no_number_of_addresses() -> None:
    """The body would only contain 0."""
    refused = reply_to(requests.join(["a"]), {"Num": 0}, error="no")
    assert refused == Refused(Command.JOIN, "no")
    assert reply_to(requests.join_and_replay(["a"]), {"Num": 1}) == Joined(1)
