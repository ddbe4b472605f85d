"""One change of the state of nodes, from the first request to the last outcome. The clock is an argument."""

from ipaddress import IPv4Address

import pytest

from rosterd.errors import SerfOutOfStep, SerfUnreachable
from rosterd.model import AdminState
from rosterd.serf.node_names import Node
from rosterd.serf.state_change import (
    LATE_S,
    READ_INTERVAL_S,
    REPEAT_S,
    ChangeTimeouts,
    NotShown,
    Shown,
    ShownBefore,
    StateChange,
)
from serf_rpc import requests as rpc
from serf_rpc.messages import Accepted, Members, Message, QueryEnded, RecordSkipped
from serf_rpc.requests import Command, Request
from serf_rpc.values import Member, QueryAck, QueryAnswer

STARTED_AT = 100.0
TIMEOUTS = ChangeTimeouts(agent_s=3.0, nodes_s=5.0)
ENDS_AT = STARTED_AT + TIMEOUTS.nodes_s
WEB1 = Node("web1-a1", "web1", "alive", "ready")
WEB2 = Node("web2-b2", "web2", "alive", "ready")


WEB1_GOSSIPS_AT = (IPv4Address("10.0.0.1"), 7946)


def changing(*nodes: Node, state: AdminState = AdminState.DRAIN) -> StateChange:
    """Return a change that has just begun."""
    return StateChange(nodes, state, STARTED_AT, TIMEOUTS)


def query(node: Node, payload: bytes, within: float = TIMEOUTS.nodes_s) -> Request:
    """Return the query that a node gets."""
    return rpc.query("rosterd-state", payload + b" " + node.name.encode(), nodes=[node.name], within=within)


def table(*nodes: Node) -> Members:
    """Return a member table with these nodes, and a member without a valid name."""
    rows = [
        Member(
            node.name.encode(),
            WEB1_GOSSIPS_AT[0].packed if node.name == WEB1.name else b"",
            7946,
            {b"node": node.node.encode(), b"state": node.state.encode()},
            node.status.encode(),
        )
        for node in nodes
    ]
    return Members((*rows, Member(b"\xff", b"", 7946, {}, b"alive")))


def now_with(node: Node, state: str = "ready", status: str = "alive") -> Node:
    """Return the node with this state and status."""
    return Node(node.name, node.node, status, state)


def why(change: StateChange) -> str:
    """Return the reason why the only node did not follow."""
    (outcome,) = change.outcomes()
    assert isinstance(outcome, NotShown)
    return outcome.why


def test_change_begins_with_a_query_to_each_node_and_the_member_table() -> None:
    """All requests are sent at once. Each query names its node by the Serf name."""
    change = changing(WEB1, WEB2)
    assert change.requests(STARTED_AT) == [query(WEB1, b"drain"), query(WEB2, b"drain"), rpc.members()]
    assert change.requests(STARTED_AT) == []
    assert not change.is_over(STARTED_AT)


@pytest.mark.parametrize("answered", [[], [QueryAnswer(b"web1-a1", b"ok")]])
def test_change_ends_when_the_member_table_has_the_new_state(answered: list[Message]) -> None:
    """The answer of the node does not matter then."""
    change = changing(WEB1)
    change.requests(STARTED_AT)
    for message in (Accepted(Command.QUERY), QueryAck(b"web1-a1"), table(WEB1), *answered):
        change.receive(message, STARTED_AT + 0.2)
    assert not change.is_over(STARTED_AT + 0.2)
    change.requests(STARTED_AT + 0.3)
    change.receive(table(now_with(WEB1, "drain")), STARTED_AT + 0.4)
    assert change.is_over(STARTED_AT + 0.4)
    (outcome,) = change.outcomes()
    assert isinstance(outcome, Shown)
    assert outcome.after_s == pytest.approx(0.4)


def test_node_without_the_tag_is_ready() -> None:
    """The handler of the node removes the tag for this state."""
    change = changing(now_with(WEB1, "drain"), state=AdminState.READY)
    assert change.requests(STARTED_AT)[0] == query(WEB1, b"ready")
    change.receive(Members((Member(b"web1-a1", b"", 7946, {}, b"alive"),)), STARTED_AT + 0.1)
    assert isinstance(change.outcomes()[0], Shown)


def test_node_that_has_the_state_already_gets_no_query() -> None:
    """The change is over at once."""
    change = changing(now_with(WEB1, "drain"))
    assert change.is_over(STARTED_AT)
    assert change.outcomes() == (ShownBefore(now_with(WEB1, "drain")),)


@pytest.mark.parametrize(
    ("payload", "words"),
    [
        (b"error: serf tags: too long\n", "serf tags: too long"),
        (b"no", "no"),
        (b"", "an empty response"),
        (b"error: \x1b[31m\n\xff", "\\u001b[31m\\u000a\\xff"),
        (b"x" * 1000, "x" * 320),
    ],
)
def test_refusal_ends_the_wait_for_its_node(payload: bytes, words: str) -> None:
    """Its reason is printable and short, because every program that gossips can send one."""
    change = changing(WEB1)
    change.requests(STARTED_AT)
    change.receive(QueryAnswer(b"web1-a1", payload), STARTED_AT + 0.3)
    assert change.is_over(STARTED_AT + 0.3)
    assert why(change) == f"web1 (web1-a1) refused: {words}"


def test_refusal_after_the_new_state_was_seen_is_ignored() -> None:
    """The node has the tag already."""
    change = changing(WEB1, WEB2)
    change.requests(STARTED_AT)
    change.receive(table(now_with(WEB1, "drain"), WEB2), STARTED_AT + 0.1)
    change.receive(QueryAnswer(b"web1-a1", b"error: time-out"), STARTED_AT + 0.2)
    assert isinstance(change.outcomes()[0], Shown)


def test_answer_of_another_member_is_ignored() -> None:
    change = changing(WEB1)
    change.requests(STARTED_AT)
    for message in QueryAck(b"x"), QueryAnswer(b"x", b"error: no"), QueryAnswer(b"web1", b"no"), QueryEnded():
        change.receive(message, STARTED_AT + 0.1)
    assert why(change).startswith("web1 (web1-a1) did not acknowledge")


@pytest.mark.parametrize("there", [(), (now_with(WEB1, status="failed"),)])
def test_departure_of_a_node_ends_the_wait_for_it(there: tuple[Node, ...]) -> None:
    """The node has another status than alive, or is not listed any more."""
    change = changing(WEB1)
    change.requests(STARTED_AT)
    change.receive(table(*there), STARTED_AT + 0.1)
    assert change.is_over(STARTED_AT + 0.1)
    assert why(change) == f"web1 (web1-a1) is {'failed' if there else 'no longer listed'} meanwhile"


def test_node_without_an_acknowledgement_gets_the_query_again() -> None:
    """The second query has the remaining time. A node that has acknowledged the first one gets no other."""
    change = changing(WEB1, WEB2)
    change.requests(STARTED_AT)
    change.receive(QueryAck(b"web2-b2"), STARTED_AT + 0.1)
    change.due_syncs(STARTED_AT + 0.1 + LATE_S)
    assert change.next_timer(STARTED_AT + 0.1) == STARTED_AT + REPEAT_S
    again = query(WEB1, b"drain", ENDS_AT - (STARTED_AT + REPEAT_S))
    assert change.requests(STARTED_AT + REPEAT_S) == [again]
    assert change.requests(STARTED_AT + REPEAT_S) == []


@pytest.mark.parametrize(
    ("messages", "reason"),
    [
        ([], "did not acknowledge the query within 5 s"),
        ([QueryAck(b"web1-a1")], "received the query but did not respond within 5 s"),
        ([QueryAnswer(b"web1-a1", b"ok\n")], "says that it is done, but its tag `state` is not seen here within 5 s"),
    ],
)
def test_node_that_does_not_follow_in_time_is_reported_with_its_last_step(messages: list[Message], reason: str) -> None:
    change = changing(WEB1)
    change.requests(STARTED_AT)
    for message in (*messages, table(WEB1)):
        change.receive(message, STARTED_AT + 0.1)
    assert not change.is_over(ENDS_AT - 0.01)
    assert change.is_over(ENDS_AT)
    assert why(change).startswith(f"web1 (web1-a1) {reason}")


@pytest.mark.parametrize("answer", [QueryAck(b"web1-a1"), QueryAnswer(b"web1-a1", b"ok\n")])
def test_table_is_compared_with_that_of_a_node_whose_tag_is_late(answer: Message) -> None:
    """This is done at intervals, and only with that node."""
    change = changing(WEB1, WEB2)
    change.requests(STARTED_AT)
    change.receive(answer, STARTED_AT + 0.1)
    change.receive(table(WEB1, WEB2), STARTED_AT + 0.2)
    late_at = STARTED_AT + 0.1 + LATE_S
    assert change.next_timer(STARTED_AT + 0.3) <= late_at
    assert change.due_syncs(late_at - 0.01) == []
    assert change.due_syncs(late_at) == [WEB1_GOSSIPS_AT]
    assert change.due_syncs(late_at + 0.01) == []
    assert change.due_syncs(late_at + REPEAT_S) == [WEB1_GOSSIPS_AT]
    assert change.due_syncs(ENDS_AT) == []


def test_member_table_is_read_for_at_most_half_of_the_time() -> None:
    """A read that took long is followed by a pause of the same length."""
    change = changing(WEB1)
    change.requests(STARTED_AT)
    change.receive(QueryAck(b"web1-a1"), STARTED_AT)
    change.receive(table(WEB1), STARTED_AT + 0.01)
    assert change.next_timer(STARTED_AT + 0.01) == STARTED_AT + 0.01 + READ_INTERVAL_S
    assert change.requests(STARTED_AT + 0.02) == []
    assert change.requests(STARTED_AT + 0.1) == [rpc.members()]
    change.receive(table(WEB1), STARTED_AT + 1.1)
    change.due_syncs(STARTED_AT + 1.1)
    assert change.next_timer(STARTED_AT + 1.1) == pytest.approx(STARTED_AT + 2.1)


def test_silent_agent_is_an_error_and_not_taken_for_silent_nodes() -> None:
    """Each read has a deadline, and the last one may continue after that of the nodes."""
    change = changing(WEB1)
    change.requests(STARTED_AT)
    with pytest.raises(SerfUnreachable, match="no response to `members` within 3 s"):
        change.requests(STARTED_AT + 3.0)

    change = changing(WEB1)
    change.requests(STARTED_AT)
    change.receive(table(WEB1), STARTED_AT + 0.1)
    change.requests(ENDS_AT - 1.0)
    assert not change.is_over(ENDS_AT)
    assert change.requests(ENDS_AT) == []
    assert change.next_timer(ENDS_AT) == ENDS_AT + 2.0
    with pytest.raises(SerfUnreachable):
        change.requests(ENDS_AT + 2.0)
    change.receive(table(WEB1), ENDS_AT + 1.0)
    assert change.is_over(ENDS_AT + 1.0)
    assert change.next_timer(ENDS_AT + 1.0) == ENDS_AT + 1.0


def test_known_outcomes_are_kept_when_the_agent_is_lost() -> None:
    """These are states in the table and refusals. For the other nodes the outcome is unknown."""
    web3 = Node("web3", "web3", "alive", "drain")
    change = changing(WEB1, WEB2, web3)
    change.requests(STARTED_AT)
    change.receive(table(now_with(WEB1, "drain"), WEB2, web3), STARTED_AT + 0.1)
    change.lose_agent("it hung up")
    assert change.is_over(STARTED_AT + 0.2)
    first, second, third = change.outcomes()
    assert (type(first), type(third)) == (Shown, ShownBefore)
    assert second == NotShown(WEB2, "web2 (web2-b2) may have done it or not: it hung up")


def test_unexpected_message_is_out_of_step() -> None:
    with pytest.raises(SerfOutOfStep, match="RecordSkipped"):
        changing(WEB1).receive(RecordSkipped(Command.STREAM), STARTED_AT)


def test_host_is_asked_again_for_a_container_until_its_list_has_the_state() -> None:
    """The host's acknowledgement and its error may be for another container."""
    shop, blog = (Node(f"{name}-r.web2", f"{name}@web2", "alive", "ready", host_agent="web2-a") for name in ("s", "b"))
    change = changing(shop, blog)
    change.requests(STARTED_AT)
    change.receive(QueryAck(b"web2-a"), STARTED_AT)
    change.receive(QueryAnswer(b"web2-a", b"error: b-r.web2: no room"), STARTED_AT)
    again = rpc.query("rosterd-state", b"drain s-r.web2", nodes=["web2-a"], within=TIMEOUTS.nodes_s - REPEAT_S)
    assert change.requests(STARTED_AT + REPEAT_S) == [again]
    assert change.outcomes()[1] == NotShown(blog, f"the host of {blog} refused: no room")


def test_timer_is_due_if_the_deadline_passes_between_two_calls():
    change = changing(WEB1)
    change.requests(STARTED_AT)
    change.receive(table(WEB1), STARTED_AT)
    assert not change.is_over(ENDS_AT - 0.001)
    assert change.next_timer(ENDS_AT) == ENDS_AT
