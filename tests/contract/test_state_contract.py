"""Setting the state of a node: the same tests run on real agents with the shipped handler, and on the fake."""

import asyncio
import re
from contextlib import nullcontext
from typing import TYPE_CHECKING

import pytest

from rosterd.errors import NodeUnknown, SerfAuthRefused, SerfUnreachable
from rosterd.model import AdminState
from rosterd.serf import state_change
from rosterd.serf.state_change import ChangeTimeouts, NodeResult, NotShown, Shown, ShownBefore, change_state
from rosterd_node import state_handler
from serf_rpc import Deadlines, Member, QueryAck, QueryAnswer, connect
from serf_rpc.messages import Members, Message
from testbed.serf_fake import FakeAgent, FakeMember
from tests.contract.serf_wires import FakeWire, Handler, RealWire, Wire
from tests.support.loop_clock import hurried, skip
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

PATIENCE = ChangeTimeouts(agent_s=20.0, nodes_s=60.0)
IN_VAIN = ChangeTimeouts(agent_s=120.0, nodes_s=60.0)
"""For a node that does not follow. The test skips most of the wait, which a reply of the agent has to outlast."""

HASTY = ChangeTimeouts(agent_s=2.0, nodes_s=60.0)
"""For an agent that hangs from the start."""

WITHIN_S = 60.0
KEY = "k"


@pytest.fixture(params=["fake", "real"])
async def wire(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Wire]:
    """A running local agent with a key."""
    wire: Wire = FakeWire() if request.param == "fake" else RealWire(tmp_path)
    await wire.start(auth_key=KEY)
    yield wire
    await wire.close()


@pytest.fixture
def received(monkeypatch: pytest.MonkeyPatch) -> list[Message]:
    """The messages of the agent that a running change has processed."""
    messages: list[Message] = []
    receive = state_change.StateChange.receive

    def record(change: state_change.StateChange, message: Message, now: float) -> None:
        receive(change, message, now)
        messages.append(message)

    monkeypatch.setattr(state_change.StateChange, "receive", record)
    return messages


async def rows(wire: Wire) -> dict[str, Member]:
    """Return the local agent's member table."""
    async with (
        asyncio.timeout(WITHIN_S),
        connect(wire.rpc_address, auth_key=KEY, deadlines=Deadlines(reply_s=WITHIN_S)) as agent,
    ):
        return {row.name: row for row in await agent.members()}


async def until_listed(wire: Wire, name: str, status: bytes) -> None:
    """Wait until the local agent lists a member with this status."""
    async with asyncio.timeout(WITHIN_S):
        while (row := (await rows(wire)).get(name)) is None or row.raw_status != status:  # noqa: ASYNC110  no event announces it
            await asyncio.sleep(0.02)


async def add(wire: Wire, name: str, handler: Handler | None, **tags: str) -> None:
    """Start a node, and wait until the local agent lists it."""
    await wire.add(name, tags, handler)
    await until_listed(wire, name, b"alive")


async def set_state(
    wire: Wire, state: AdminState, *names: str, patience: ChangeTimeouts = PATIENCE
) -> tuple[NodeResult, ...]:
    """Set the state of nodes, and return the result of each."""
    return await change_state(wire.rpc_address, KEY, names, state, patience)


async def test_node_is_set_to_drain_to_maintenance_and_to_ready(wire: Wire) -> None:
    """Its own agent sets the tag, which is in the local agent's table when the command ends."""
    await add(wire, "web1-a1", Handler.SETS, node="web1", role="backend")
    for state, tags in [
        (AdminState.DRAIN, {b"state": b"drain"}),
        (AdminState.MAINT, {b"state": b"maint"}),
        (AdminState.READY, {}),
    ]:
        (outcome,) = await set_state(wire, state, "web1")
        assert isinstance(outcome, Shown)
        assert outcome.after_s > 0
        assert (await rows(wire))["web1-a1"].raw_tags == {b"node": b"web1", b"role": b"backend"} | tags


async def test_node_with_the_state_already_gets_no_query(wire: Wire) -> None:
    """So the command succeeds for a node without a handler."""
    await add(wire, "web1-a1", Handler.FAILS, node="web1", state="drain")
    (outcome,) = await set_state(wire, AdminState.DRAIN, "web1")
    assert isinstance(outcome, ShownBefore)


async def test_each_of_several_nodes_has_its_own_result(wire: Wire) -> None:
    """Results are in the order of the names. A node that does not follow does not delay the others."""
    await add(wire, "web1-a1", Handler.SETS, node="web1")
    await add(wire, "web2-b2", Handler.REFUSES, node="web2")
    await add(wire, "web3-c3", Handler.SETS, node="web3")
    outcomes = await set_state(wire, AdminState.DRAIN, "web3-c3", "web2", "web1", "web1-a1")
    assert [type(outcome) for outcome in outcomes] == [Shown, NotShown, Shown]
    assert [outcome.node.node for outcome in outcomes] == ["web3", "web2", "web1"]
    assert [row.raw_tags.get(b"state") for _, row in sorted((await rows(wire)).items())] == [
        None,
        b"drain",
        None,
        b"drain",
    ]


@pytest.mark.parametrize(
    ("handler", "why"),
    [
        (None, "web1 received the query but did not respond within 60 s: its agent has no handler for rosterd-state"),
        (
            Handler.FAILS,
            "web1 received the query but did not respond within 60 s: its agent has no handler for rosterd-state",
        ),
        (Handler.LIES, "web1 says that it is done, but its tag `state` is not seen here within 60 s"),
        (Handler.REFUSES, "web1 refused: [Errno 2] No such file or directory: '/no/such/file'"),
    ],
)
async def test_result_of_a_node_that_does_not_follow_has_the_reason(
    wire: Wire, received: list[Message], handler: Handler | None, why: str
) -> None:
    """The handler is missing, fails, does not set the tag, or answers with an error."""
    await add(wire, "web1", handler)
    setting = asyncio.create_task(set_state(wire, AdminState.DRAIN, "web1", patience=IN_VAIN))
    if handler is not Handler.REFUSES:
        last = QueryAnswer if handler is Handler.LIES else QueryAck
        await until(lambda: any(isinstance(message, last) for message in received))
        skip(IN_VAIN.nodes_s - 5.0)  # the rest is for a message that must not come
    (outcome,) = await setting
    assert isinstance(outcome, NotShown)
    assert outcome.why.startswith(why)


async def test_tag_that_gossip_has_lost_is_fetched_from_its_node() -> None:
    """A test cannot make real gossip lose a message, so it uses the fake."""
    agent = FakeAgent()
    agent.put(FakeMember("web1", "127.77.0.2"))
    agent.handlers["web1"] = lambda _: b"ok"
    agent.joinable["127.77.0.2:7946"] = FakeMember("web1", "127.77.0.2", tags={"state": "drain"})
    await agent.start()
    try:
        (outcome,) = await change_state(agent.rpc_address, None, ["web1"], AdminState.DRAIN, PATIENCE)
    finally:
        agent.kill()
    assert isinstance(outcome, Shown)


async def test_unknown_name_is_an_error_that_lists_the_alive_nodes(wire: Wire) -> None:
    """No node is changed, although one of the names is right."""
    await add(wire, "web1-a1", Handler.SETS, node="web1")
    with pytest.raises(NodeUnknown, match="there is no node 'web9'; alive are: local, web1"):
        await set_state(wire, AdminState.DRAIN, "web1", "web9")
    assert b"state" not in (await rows(wire))["web1-a1"].raw_tags


async def test_name_of_two_nodes_is_an_error(wire: Wire) -> None:
    """The error lists the names of both members, which are unique."""
    await add(wire, "web1-a1", Handler.SETS, node="web1")
    await add(wire, "web1-b2", Handler.SETS, node="web1")
    with pytest.raises(NodeUnknown, match="2 alive nodes; give one of these: web1-a1, web1-b2"):
        await set_state(wire, AdminState.DRAIN, "web1")
    (outcome,) = await set_state(wire, AdminState.DRAIN, "web1-b2")
    assert isinstance(outcome, Shown)


async def test_state_of_a_node_that_has_left_cannot_be_set(wire: Wire) -> None:
    """The member is still listed for a while."""
    await add(wire, "web1-a1", Handler.SETS, node="web1")
    await wire.leave("web1-a1")
    await until_listed(wire, "web1-a1", b"left")
    with pytest.raises(NodeUnknown, match=r"web1 \(web1-a1\) is left, and only an alive node can set its state"):
        await set_state(wire, AdminState.DRAIN, "web1")


async def test_wrong_key_is_refused(wire: Wire) -> None:
    """The error names the agent."""
    with pytest.raises(SerfAuthRefused, match=rf"Serf agent at {wire.rpc_address[0]}.*was refused"):
        await change_state(wire.rpc_address, "wrong", ["web1"], AdminState.DRAIN, PATIENCE)


async def test_agent_that_hangs_is_an_error_at_the_deadline(wire: Wire) -> None:
    wire.pause()
    with pytest.raises(SerfUnreachable, match=r"no response within (2|1\.\d+) s; is it running"):
        await set_state(wire, AdminState.DRAIN, "web1", patience=HASTY)


@pytest.mark.parametrize("hangs", [True, False])
async def test_results_before_the_loss_of_the_agent_are_returned(
    wire: Wire, received: list[Message], *, hangs: bool
) -> None:
    """The result of a node without an answer has the reason why its state is unknown."""
    await add(wire, "web1", Handler.SETS)
    await add(wire, "web2", Handler.FAILS)
    setting = asyncio.create_task(set_state(wire, AdminState.DRAIN, "web1", "web2"))

    def has_read_the_tag() -> bool:
        tables = (message.records for message in received if isinstance(message, Members))
        return any(row.raw_tags.get(b"state") == b"drain" for table in tables for row in table)

    await until(has_read_the_tag)
    if hangs:
        wire.pause()
    else:
        await wire.kill()
    with hurried() if hangs else nullcontext():
        drained, open_one = await setting
    assert isinstance(drained, Shown)
    assert isinstance(open_one, NotShown)
    assert open_one.why.startswith(f"web2 may have done it or not: Serf agent at {wire.rpc_address[0]}:")
    assert re.search(r"no response to `members` within 20 s$" if hangs else "(closed|reset)", open_one.why)


async def test_error_for_an_agent_that_does_not_run_names_the_setting(wire: Wire) -> None:
    await wire.kill()
    with pytest.raises(SerfUnreachable, match=r"Connection refused; is it running, and is serf\.rpc_address right"):
        await set_state(wire, AdminState.DRAIN, "web1")


def test_handler_and_daemon_have_the_same_names_and_states() -> None:
    """The handler cannot import them from the daemon, which is not installed on web nodes."""
    assert (state_handler.QUERY, state_handler.OK.encode()) == (state_change.QUERY, state_change.OK)
    assert set(state_handler.CHANGES) == {state.value for state in AdminState}


async def test_node_is_drained_only_in_the_named_services(wire: Wire) -> None:
    await add(wire, "web1-a1", Handler.SETS, node="web1")
    (outcome,) = await set_state(wire, AdminState.DRAIN, "web1/shop", "web1/blog")
    assert isinstance(outcome, Shown)
    assert str(outcome.node) == "web1/shop/blog (web1-a1)"
    tags = {b"node": b"web1", b"state.shop": b"drain", b"state.blog": b"drain"}
    assert (await rows(wire))["web1-a1"].raw_tags == tags
    await set_state(wire, AdminState.READY, "web1/shop")
    assert (await rows(wire))["web1-a1"].raw_tags == {b"node": b"web1", b"state.blog": b"drain"}


async def test_node_that_is_drained_as_a_whole_cannot_be_ready_in_one_service(wire: Wire) -> None:
    await add(wire, "web1", Handler.SETS, **{"state": "drain", "state.shop": "drain"})
    with pytest.raises(NodeUnknown, match=r"web1/shop stays out, .*: run `rosterd ready web1` first"):
        await set_state(wire, AdminState.READY, "web1/shop")
