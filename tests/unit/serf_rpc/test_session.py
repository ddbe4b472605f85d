"""The conversation with the agent: what is requested next, and when. Time is a number, and the test is the agent."""

import math
from itertools import pairwise

import msgpack
import pytest

from serf_rpc.errors import AgentUnreachable, AuthRefused, CommandRefused, OutOfStep, SerfRpcError
from serf_rpc.rhythm import Rhythm
from serf_rpc.session import BecameLive, JoinBegun, MemberList, Session, SessionEvent
from serf_rpc.session_steps import State
from serf_rpc.values import Stats
from tests.fixtures.serf.record import KEY, recorded

TIMING = Rhythm(request_timeout=3.0, poll_interval=0.05, members_interval=2.0)
COUNTERS = {"member_time": "1", "members": "1", "failed": "0", "left": "0", "event_time": "1", "health_score": "0"}


def table_at(score: int) -> MemberList:
    """Return the empty table of an agent with this health score."""
    mark = (b"1", b"1", b"0", b"0", b"1", str(score).encode())
    return MemberList((), Stats(mark, score, b"local", encrypted=None))


class Peer:
    """An agent that answers when the test calls it. It remembers the Seq of the last request of each command."""

    def __init__(self, auth_key: str | None = None, timing: Rhythm = TIMING) -> None:
        self.session = Session(auth_key, timing)
        self.seqs: dict[str, int] = {}
        self.counters = dict(COUNTERS)
        self.line = "[INFO] serf: EventMemberUpdate: n"

    def asked(self) -> list[str]:
        """Return the commands sent since the last call."""
        unpacker = msgpack.Unpacker()
        unpacker.feed(self.session.data_to_send())
        headers = [item for item in unpacker if "Command" in item]
        self.seqs |= {header["Command"]: header["Seq"] for header in headers}
        return [header["Command"] for header in headers]

    def answer(self, command: str, now: float, error: str = "") -> list[SessionEvent]:
        """Answer the last request of this command, or send a record for a subscription."""
        bodies: dict[str, object] = {
            "stats": {"agent": {"name": "local"}, "serf": self.counters},
            "members": {"Members": []},
            "event": {"Event": "member-join", "Members": []},
            "log": {"Log": f"2026/01/01 00:00:00 {self.line}"},
        }
        seq = self.seqs[{"event": "stream", "log": "monitor"}.get(command, command)]
        data = msgpack.packb({"Error": error, "Seq": seq})
        if command in bodies and not error:
            data += msgpack.packb(bodies[command])
        return self.session.receive(data, now)

    def go_live(self, now: float = 0.0, table_s: float = 0.0) -> None:
        """Answer the requests of the opening. The first table takes `table_s`."""
        self.session.open(now)
        for command in ("handshake", "stream", "monitor", "stats", "members"):
            assert self.asked() == [command]
            self.answer(command, now + (table_s if command == "members" else 0.0))
        assert self.session.state is State.LIVE

    def poll(self, now: float) -> None:
        """Let the next `stats` be requested and answered at `now`."""
        self.session.timer(now)
        assert "stats" in self.asked()
        self.answer("stats", now)


def test_log_is_read_at_the_level_that_names_leaving_members() -> None:
    """At INFO a leave is seen up to a second later."""
    peer = Peer()
    peer.session.open(0.0)
    for command in ("handshake", "stream"):
        assert peer.asked() == [command]
        peer.answer(command, 0.0)
    unpacker = msgpack.Unpacker()
    unpacker.feed(peer.session.data_to_send())
    assert [item.get("Command") or item["LogLevel"] for item in unpacker] == ["monitor", "DEBUG"]


def test_conversation_begins_with_one_request_after_the_other() -> None:
    """It is live after the last one."""
    peer = Peer(auth_key="k")
    peer.session.open(0.0)
    events: list[SessionEvent] = []
    for command in ("handshake", "auth", "stream", "monitor", "stats", "members"):
        assert peer.asked() == [command]
        events += peer.answer(command, 0.0)
    assert events == [BecameLive(), table_at(score=0)]


def test_bytes_of_a_real_agent_lead_to_its_first_table() -> None:
    session = Session(KEY, TIMING)
    session.open(0.0)
    data = recorded("session")
    last = data.index(b"Seq\x07")  # the recording continues with a join, which this conversation never requests
    events = [event for byte in data[:last] for event in session.receive(bytes([byte]), 0.0)]
    assert events[:2] == [JoinBegun(), BecameLive()]
    assert isinstance(events[2], MemberList)
    assert len(events[2].members) == 2


def test_join_in_the_log_is_returned_once() -> None:
    """The table of an agent that joins its cluster may lack all others."""
    peer = Peer()
    peer.line = "[INFO] agent: joining: [10.0.0.2] replay: false"
    peer.go_live()
    assert [peer.answer("log", now) for now in (0.1, 0.2)] == [[JoinBegun()], []]
    assert peer.asked() == []


def test_member_list_has_the_health_score_of_the_last_stats() -> None:
    """A changed score is a reason to read the table again."""
    peer = Peer()
    peer.go_live()
    peer.counters["health_score"] = "4"
    peer.poll(1.0)
    assert peer.asked() == ["members"]
    assert peer.answer("members", 1.0) == [table_at(score=4)]


def test_stats_are_polled_often_only_after_a_sign_of_a_change() -> None:
    """A log line may arrive just before the table has its change. Without changes, one poll a second is enough."""
    peer = Peer()
    peer.go_live(now=10.0)
    assert peer.session.next_timer() == pytest.approx(11.0)
    peer.answer("log", 10.05)
    assert peer.asked() == ["stats", "members"]
    peer.answer("stats", 10.05)
    peer.answer("members", 10.05)
    polls = [10.05]
    while len(polls) < 7:
        polls.append(peer.session.next_timer())
        peer.poll(polls[-1])
    intervals = [after - before for before, after in pairwise(polls)]
    assert intervals == pytest.approx([0.05, 0.05, 0.1, 0.2, 0.4, 0.8])
    assert peer.session.next_timer() == 12.0, "without changes, polls are made together with other periodic work"


def test_counters_are_read_soon_if_a_sign_of_a_change_arrives_with_a_reply() -> None:
    """The reply may be from before the change."""
    peer = Peer()
    peer.go_live()
    peer.poll(1.0)
    peer.answer("log", 1.0)
    assert peer.asked() == ["members"]
    peer.answer("members", 1.01)
    assert peer.session.next_timer() == 1.0 + TIMING.poll_interval


def test_cluster_without_changes_is_polled_once_a_second_from_the_start() -> None:
    """The monotonic clock of a machine may have just begun at 0."""
    peer = Peer()
    peer.go_live(now=0.0)
    assert peer.session.next_timer() == pytest.approx(TIMING.quiet_poll_interval)


def test_key_is_sent_after_the_handshake() -> None:
    peer = Peer(auth_key="k")
    peer.session.open(0.0)
    assert peer.asked() == ["handshake"]
    peer.answer("handshake", 0.0)
    unpacker = msgpack.Unpacker()
    unpacker.feed(peer.session.data_to_send())
    assert list(unpacker) == [{"Command": "auth", "Seq": 2}, {"AuthKey": "k"}]


def test_content_of_events_is_ignored_after_auth_too() -> None:
    """Only the arrival of an event counts."""
    peer = Peer(auth_key="k")
    peer.session.open(0.0)
    for command in ("handshake", "auth", "stream", "monitor", "stats", "members"):
        assert peer.asked() == [command]
        peer.answer(command, 0.0)
    assert peer.answer("event", 0.01) == []
    assert peer.asked() == ["stats", "members"]


def test_stats_are_requested_only_after_the_last_reply() -> None:
    """A slow agent must not get a growing number of requests."""
    peer = Peer()
    peer.go_live(now=10.0)
    peer.session.timer(11.0)
    assert peer.asked() == ["stats"]
    peer.session.timer(11.9)
    assert peer.asked() == []
    peer.answer("stats", 11.95)
    assert peer.asked() == []
    peer.session.timer(12.0)
    assert "stats" in peer.asked()


def test_table_is_not_read_while_the_stats_are_equal() -> None:
    """Without changes the polls have a constant size until the members interval is over."""
    peer = Peer()
    peer.go_live()
    peer.poll(peer.session.next_timer())
    assert peer.asked() == []
    peer.session.timer(2.0)
    assert "members" in peer.asked()


@pytest.mark.parametrize("wake", ["event", "log"])
def test_table_is_read_at_once_after_an_event_or_a_log_line(wake: str) -> None:
    """The stats are requested before it in the same turn."""
    peer = Peer()
    peer.go_live()
    assert peer.answer(wake, 0.01) == []
    assert peer.asked() == ["stats", "members"]


def test_event_after_its_log_line_does_not_read_the_table_again() -> None:
    """The log has it a second earlier. The next event without a log line before it has the table read again."""
    peer = Peer()
    peer.go_live()
    peer.answer("log", 0.01)
    assert peer.asked() == ["stats", "members"]
    peer.answer("stats", 0.02)
    peer.answer("members", 0.02)
    peer.answer("event", 0.03)
    assert peer.asked() == []
    peer.answer("event", 0.04)
    assert peer.asked() == ["stats", "members"]


def test_table_is_read_once_for_a_change_in_the_log() -> None:
    """The stats before the table have changed already, so neither they nor the next poll need another table."""
    peer = Peer()
    peer.go_live()
    peer.counters["member_time"] = "2"
    peer.answer("log", 0.01)
    assert peer.asked() == ["stats", "members"]
    peer.answer("stats", 0.02)
    peer.answer("members", 0.02)
    peer.poll(peer.session.next_timer())
    assert peer.asked() == []


def test_change_after_the_request_for_the_table_is_read() -> None:
    """A poll that was sent after that request shows the change."""
    peer = Peer()
    peer.go_live()
    peer.answer("log", 0.01)
    assert peer.asked() == ["stats", "members"]
    peer.answer("stats", 0.02)
    peer.session.timer(0.07)
    assert peer.asked() == ["stats"]
    peer.answer("members", 0.07)
    peer.counters["member_time"] = "2"
    peer.answer("stats", 0.08)
    peer.session.timer(0.14)  # the last table took 0.06 s, and the agent had a pause of the same length
    assert "members" in peer.asked()


def test_table_is_read_at_once_after_changed_stats() -> None:
    peer = Peer()
    peer.go_live()
    peer.counters["member_time"] = "2"
    peer.poll(1.0)
    assert peer.asked() == ["members"]


@pytest.mark.parametrize(
    ("line", "is_news"),
    [
        ("[INFO] serf: EventMemberJoin: n 127.0.0.1", True),
        ("[DEBUG] serf: messageLeaveType: n", True),
        ("[DEBUG] serf: messageJoinType: n", False),
        ("[DEBUG] serf: messageQueryType: rosterd-state", False),
        ("[DEBUG] memberlist: Initiating push/pull sync with: n 127.0.0.1:7946", False),
    ],
)
def test_table_is_read_only_for_log_lines_about_members(line: str, is_news: bool) -> None:  # noqa: FBT001  a column
    """The level DEBUG has many other lines, and the table is large."""
    peer = Peer()
    peer.go_live()
    peer.line = line
    peer.answer("log", 0.01)
    assert peer.asked() == (["stats", "members"] if is_news else [])


def test_large_table_is_read_less_often_without_a_sign_of_a_change() -> None:
    """A table that takes 0.2 s is read every 10 s, and one that takes 2 s every 30 s."""
    for took, interval in ((0.001, 2.0), (0.2, 10.0), (2.0, 30.0)):
        peer = Peer()
        peer.go_live(table_s=took)
        if "stats" in peer.asked():
            peer.answer("stats", took)
        peer.answer("log", 100.0)
        peer.asked()
        peer.answer("stats", 100.0)
        peer.answer("members", 100.0 + took)
        now = 100.0 + took
        while "members" not in (asked := peer.asked()):
            if "stats" in asked:
                peer.answer("stats", now)
            now = peer.session.next_timer()
            peer.session.timer(now)
        assert now == pytest.approx(100.0 + interval, abs=1.0)


def test_many_log_lines_during_a_read_cause_one_more() -> None:
    """The reply may be older than they are."""
    peer = Peer()
    peer.go_live()
    peer.answer("log", 0.01)
    assert peer.asked() == ["stats", "members"]
    for _ in range(100):
        peer.answer("log", 0.01)
    assert peer.asked() == []
    peer.answer("stats", 0.01)
    peer.answer("members", 0.01)
    assert peer.asked() == ["members"]
    peer.answer("members", 0.01)
    assert peer.asked() == []


def test_reads_of_the_table_take_at_most_half_of_the_agents_time() -> None:
    """After a read that took 0.4 s, the next one starts 0.4 s later, even with many changes."""
    peer = Peer()
    peer.go_live(table_s=0.4)
    peer.answer("log", 1.1)
    assert peer.asked() == ["stats", "members"]
    peer.answer("log", 1.3)
    peer.answer("members", 1.5)
    assert peer.asked() == []
    peer.session.timer(1.89)
    assert peer.asked() == []
    assert peer.session.next_timer() == pytest.approx(1.9)
    peer.session.timer(1.91)
    assert peer.asked() == ["members"]


def test_single_late_reply_does_not_lengthen_the_pause_for_the_agent() -> None:
    """The agent hung for a moment. Its table is not large."""
    peer = Peer()
    peer.go_live()
    peer.answer("log", 1.0)
    assert peer.asked() == ["stats", "members"]
    peer.answer("stats", 3.5)
    peer.answer("members", 3.5)
    peer.answer("log", 3.6)
    assert "members" in peer.asked()


def test_log_line_before_the_first_table_causes_another_read() -> None:
    """The line arrived between the request and the reply."""
    peer = Peer()
    peer.session.open(0.0)
    for command in ("handshake", "stream", "monitor", "stats"):
        assert peer.asked() == [command]
        peer.answer(command, 0.0)
    assert peer.asked() == ["members"]
    peer.answer("log", 0.0)
    peer.answer("members", 0.0)
    assert peer.asked() == ["members"]


@pytest.mark.parametrize("unanswered", ["handshake", "stream", "monitor", "stats", "members"])
def test_each_request_of_the_opening_has_a_deadline(unanswered: str) -> None:
    """An agent that accepts the connection and never answers is given up, with the name of the request."""
    peer = Peer()
    peer.session.open(0.0)
    while (command := peer.asked()[0]) != unanswered:
        peer.answer(command, 0.0)
    assert peer.session.next_timer() == pytest.approx(3.0)
    peer.session.timer(2.99)
    with pytest.raises(AgentUnreachable, match=f"no answer to `{unanswered}` within 3 s"):
        peer.session.timer(3.0)


def test_silent_agent_is_found_by_the_polls() -> None:
    """This takes one poll interval and one timeout at most."""
    peer = Peer()
    peer.go_live()
    peer.session.timer(1.0)
    peer.asked()
    peer.answer("log", 1.0)
    with pytest.raises(AgentUnreachable, match="`stats`"):
        peer.session.timer(4.0)


def test_overdue_reply_is_an_error_although_records_arrive() -> None:
    """An agent that still logs and no longer answers is of no use."""
    peer = Peer()
    peer.go_live()
    peer.session.timer(0.05)
    peer.asked()
    for tenth in range(1, 31):
        peer.answer("event", 0.05 + tenth / 10)
    with pytest.raises(AgentUnreachable):
        peer.session.timer(peer.session.next_timer())


@pytest.mark.parametrize(
    ("command", "error", "kind"),
    [
        ("handshake", "Unsupported IPC version", CommandRefused),
        ("auth", "Invalid authentication token", AuthRefused),
        ("stream", "Authentication required", AuthRefused),
        ("monitor", "Unknown log level: INFO", CommandRefused),
        ("members", "nothing", CommandRefused),
    ],
)
def test_refusal_about_the_key_is_auth_refused_and_others_are_command_refused(
    command: str, error: str, kind: type[SerfRpcError]
) -> None:
    """Other refusals have the agent's message."""
    peer = Peer(auth_key="k" if command == "auth" else None)
    peer.session.open(0.0)
    while (asked := peer.asked()[0]) != command:
        peer.answer(asked, 0.0)
    with pytest.raises(kind, match=error if kind is CommandRefused else "key"):
        peer.answer(command, 0.0, error)


def test_record_before_its_subscription_is_out_of_step() -> None:
    """Its Seq belongs to no request."""
    peer = Peer()
    peer.session.open(0.0)
    peer.seqs["stream"] = 77
    with pytest.raises(OutOfStep):
        peer.answer("event", 0.0)


@pytest.mark.parametrize("command", ["stats", "members"])
def test_reply_after_the_end_is_out_of_step(command: str) -> None:
    """The table of transitions also applies to replies, and the error has the reply and the state."""
    peer = Peer()
    peer.go_live()
    peer.session.timer(2.0)
    assert command in peer.asked()
    peer.session.close()
    with pytest.raises(OutOfStep, match=f"`{command} read` while in state `closed`"):
        peer.answer(command, 2.0)


def test_closed_conversation_sends_nothing_and_has_no_timer() -> None:
    """It may be closed twice."""
    peer = Peer()
    peer.go_live()
    peer.session.timer(1.0)
    peer.session.close()
    peer.session.close()
    assert peer.session.state is State.CLOSED
    assert peer.session.data_to_send() == b""
    assert peer.session.next_timer() == math.inf


def test_new_conversation_has_no_timer() -> None:
    """The first deadline begins with `open`."""
    assert Session(None, TIMING).next_timer() == math.inf
