"""The Serf client's behaviour for each command, on a real agent and, for the commands that it has, on the fake."""

import asyncio
import base64
from contextlib import AsyncExitStack, nullcontext
from typing import TYPE_CHECKING

import pytest

from serf_rpc import (
    AgentUnreachable,
    AuthRefused,
    AuthRequired,
    CommandRefused,
    Coordinate,
    Deadlines,
    KeyReport,
    KeysRefused,
    MemberEvent,
    QueryAck,
    QueryAnswer,
    QueryEvent,
    Stats,
    UserEvent,
    connect,
)
from serf_rpc.log_lines import member_named
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent
from tests.contract.serf_wires import FakeWire, RealWire, Wire
from tests.support.loop_clock import hurried
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from pathlib import Path

    from serf_rpc import Agent, Event, Records

KEY = "rpc key"
WITHIN_S = 60.0
"""Long enough for a slow and busy machine."""

PATIENT = Deadlines(reply_s=WITHIN_S, join_s=WITHIN_S, leave_s=WITHIN_S, keys_s=WITHIN_S)
HASTY = Deadlines(reply_s=30.0, heartbeat_s=0.1)
"""For agents that hang: a reply is overdue before the test's own limit ends."""


@pytest.fixture(params=["fake", "real"])
async def wire(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Wire]:
    """A running local agent that demands a key."""
    wire: Wire = FakeWire() if request.param == "fake" else RealWire(tmp_path)
    await wire.start(auth_key=KEY)
    yield wire
    await wire.close()


@pytest.fixture
async def agent(wire: Wire) -> AsyncIterator[Agent]:
    """A connection to the agent."""
    async with connect(wire.rpc_address, auth_key=KEY, deadlines=PATIENT) as agent:
        yield agent


async def first(events: Records[Event]) -> Event:
    """Return the first event of a subscription."""
    async with asyncio.timeout(WITHIN_S):
        async for event in events:
            return event
    raise AssertionError("the subscription ended by itself")


async def until_listed(agent: Agent, name: str, *statuses: str) -> None:
    """Wait until the agent lists a member with one of these statuses."""

    async def is_listed() -> bool:
        return any(member.name == name and member.status in statuses for member in await agent.members())

    await until(is_listed)


# --- members -----------------------------------------------------------------------------------------------------


async def test_members_have_typed_fields(wire: Wire, agent: Agent) -> None:
    await wire.add("web1", {"role": "backend"})
    await until_listed(agent, "web1", "alive")
    web1 = next(member for member in await agent.members() if member.name == "web1")
    assert str(web1.address).startswith("127.")
    assert (web1.port, web1.tags) == (7946, {"role": "backend"})
    assert web1.versions.protocol == 2


async def test_members_filtered_returns_what_matches(wire: Wire, agent: Agent) -> None:
    """Tags, status and name are regular expressions that match as a whole."""
    await wire.add("web1", {"role": "backend"})
    await wire.add("db1", {"role": "store"})
    for name in ("web1", "db1"):
        await until_listed(agent, name, "alive")
    assert {member.name for member in await agent.members_filtered(tags={"role": "back.*"})} == {"web1"}
    assert {member.name for member in await agent.members_filtered(name="web1|db1", status="alive")} == {"web1", "db1"}
    assert await agent.members_filtered(name="web") == ()
    assert {member.name for member in await agent.members_filtered()} == {"local", "web1", "db1"}


async def test_filter_that_is_no_expression_ends_the_connection(agent: Agent) -> None:
    """The agent closes the connection without an answer; every later call raises at once."""
    with pytest.raises(AgentUnreachable):
        await agent.members_filtered(name="(")
    with pytest.raises(AgentUnreachable):
        await agent.members()


async def test_tags_are_set_and_deleted(agent: Agent) -> None:
    """Tags that are not named stay."""
    await agent.set_tags({"a": "1", "b": "2"})
    await agent.set_tags({"b": "3"}, delete=["a", "absent"])
    (local,) = await agent.members()
    assert local.tags == {"b": "3"}


async def test_join_returns_the_number_of_reached_agents_and_raises_if_there_is_none(wire: Wire, agent: Agent) -> None:
    """The error has the agent's message, and the connection stays usable."""
    address, port = await wire.start_separate("stranger")
    assert await agent.join([f"{address}:{port}"]) == 1
    await until_listed(agent, "stranger", "alive")
    with pytest.raises(CommandRefused, match="`join` was refused: ") as refused:
        await agent.join(["127.0.0.1:1"])
    assert refused.value.command == "join"
    assert await agent.join_and_replay([f"{address}:{port}"]) == 1


async def test_member_that_left_is_pruned(wire: Wire, agent: Agent) -> None:
    """`left` members stay listed until they are pruned; a name that no member has is accepted."""
    await wire.add("web1", {})
    await until_listed(agent, "web1", "alive")
    await wire.leave("web1")
    await until_listed(
        agent, "web1", "left", "failed"
    )  # if gossip has lost the leave, the member has failed, and can be pruned too
    await agent.force_leave("absent")

    async def is_alone() -> bool:
        await agent.force_leave_and_prune("web1")
        return len(await agent.members()) == 1

    await until(is_alone)


async def test_leave_ends_agent_and_connection(agent: Agent) -> None:
    """The command is answered; later calls raise an error."""
    await agent.leave()

    async def is_gone() -> bool:
        await agent.stats()
        return False

    with pytest.raises(AgentUnreachable):
        await until(is_gone)


# --- events ------------------------------------------------------------------------------------------------------


async def test_user_event_reaches_the_streams_that_subscribe_to_it(agent: Agent) -> None:
    """Several streams on one connection each receive their own events."""
    async with agent.stream("user:deploy") as deploys, agent.stream("member-join,user:other") as others:
        await agent.send_event("deploy", b"v1")
        await agent.send_event("other", b"\xff")
        deploy, other = await first(deploys), await first(others)
    assert isinstance(deploy, UserEvent)
    assert (deploy.name, deploy.payload, deploy.coalesce) == ("deploy", b"v1", False)
    assert isinstance(other, UserEvent)
    assert (other.name, other.payload) == ("other", b"\xff")


async def test_coalesced_event_has_the_field_coalesce(agent: Agent) -> None:
    """Its payload may be empty."""
    async with agent.stream("user") as events:
        await agent.send_coalesced_event("deploy")
        event = await first(events)
    assert isinstance(event, UserEvent)
    assert (event.payload, event.coalesce) == (b"", True)


async def test_member_event_has_its_members(wire: Wire, agent: Agent) -> None:
    """They have the same fields as those of `members`."""
    async with agent.stream("member-join") as events:
        await wire.add("web1", {"role": "backend"})
        event = await first(events)
        while not (isinstance(event, MemberEvent) and "web1" in {member.name for member in event.members}):
            event = await first(events)  # the agent's own join may come first
    assert event.event == "member-join"
    assert {"role": "backend"} in [member.tags for member in event.members]


async def test_connection_stays_usable_after_the_end_of_a_stream(agent: Agent) -> None:
    """Late events of the stream are skipped."""
    async with agent.stream("user") as events:
        await agent.send_event("one")
        await first(events)
    await agent.send_event("two")
    async with agent.stream("user:three") as events:
        await agent.send_event("three")
        three = await first(events)
    assert isinstance(three, UserEvent)
    assert three.name == "three"
    assert await agent.members()


async def test_stream_of_an_unknown_type_is_refused(agent: Agent) -> None:
    """The error has the agent's message, and the connection stays usable."""
    with pytest.raises(CommandRefused, match="Invalid event filter"):
        await first(agent.stream("nothing"))
    assert await agent.members()


async def test_monitor_yields_lines_of_the_log(agent: Agent) -> None:
    """The last lines come first; a second monitor on one connection is refused."""
    async with agent.monitor("DEBUG") as lines:
        async with asyncio.timeout(WITHIN_S):
            async for line in lines:
                assert "[" in line.text
                assert not line.text.endswith("\n")
                break
        with pytest.raises(CommandRefused, match="Monitor already exists"):
            async with agent.monitor():
                pass
    async with agent.monitor():
        assert await agent.members()


async def test_lines_of_the_log_name_the_member_that_changes(wire: Wire, agent: Agent) -> None:
    """So the client can read a single member that has joined, left or changed its tags."""
    expected = {"EventMemberJoin": "web-1.a", "EventMemberUpdate": "local", "EventMemberLeave": "web-1.a"}
    async with agent.monitor("DEBUG") as lines, asyncio.timeout(WITHIN_S):
        await wire.add("web-1.a", {"role": "backend"})
        await until_listed(agent, "web-1.a", "alive")
        await wire.set_tags({"role": "balancer"})
        await wire.leave("web-1.a")
        named: dict[str, str | None] = {}
        async for line in lines:
            kind = line.text.partition("serf: ")[2].partition(":")[0]
            if kind in expected and not (kind == "EventMemberJoin" and "local" in line.text):
                named[kind] = member_named(line.text)
            if len(named) == len(expected):
                break
    assert named == expected


async def test_response_to_a_query_that_has_ended_is_refused(agent: Agent) -> None:
    """Serf treats an unknown query in the same way."""
    with pytest.raises(CommandRefused, match="No pending queries"):
        await agent.respond(QueryEvent(id=77, name="load", payload=b"", ltime=1), b"late")


# --- the agent ---------------------------------------------------------------------------------------------------


async def test_stats_have_the_agents_name_and_all_sections(agent: Agent) -> None:
    """The sections have text, as Serf sends it; the most important values have typed fields too."""
    stats = await agent.stats()
    assert (stats.agent, stats.health_score, stats.encrypted) == ("local", 0, False)
    assert stats.sections["serf"]["members"] == "1"


async def test_coordinate_of_an_unknown_member_is_none(agent: Agent) -> None:
    """Each member has a coordinate with the same number of dimensions."""
    place = await agent.get_coordinate("local")
    assert isinstance(place, Coordinate)
    assert len(place.vector) == 8
    assert place.distance_to(place) >= 0.0
    assert await agent.get_coordinate("absent") is None


# --- the connection ----------------------------------------------------------------------------------------------


async def test_concurrent_calls_get_their_own_replies(agent: Agent) -> None:
    """The test makes a hundred calls of three kinds, with events between them, on one connection."""
    async with agent.stream("user") as events:
        calls = [call for _ in range(33) for call in (agent.members(), agent.stats(), agent.get_coordinate("local"))]
        replies = await asyncio.gather(*calls, agent.send_event("among", b"calls"))
        event = await first(events)
    assert isinstance(event, UserEvent)
    assert {type(reply) for reply in replies[0:99:3]} == {tuple}
    assert {type(reply) for reply in replies[1:99:3]} == {Stats}
    assert {type(reply) for reply in replies[2:99:3]} == {Coordinate}


async def test_wrong_key_is_refused(wire: Wire) -> None:
    """The error has a note with the agent's address."""
    with pytest.raises(AuthRefused, match="the auth key was refused: Invalid authentication token") as refused:
        async with connect(wire.rpc_address, auth_key="wrong", deadlines=PATIENT):
            pass
    assert refused.value.__notes__ == [
        f"The address of the agent's RPC is {wire.rpc_address[0]} port {wire.rpc_address[1]}."
    ]


async def test_first_call_without_a_required_key_is_an_error(wire: Wire) -> None:
    async with connect(wire.rpc_address, deadlines=PATIENT) as agent:
        with pytest.raises(AuthRequired, match="an auth key is required"):
            await agent.members()


async def test_error_for_an_agent_that_does_not_run_has_the_systems_reason(wire: Wire) -> None:
    await wire.kill()
    with pytest.raises(AgentUnreachable, match="Connection refused"):
        async with connect(wire.rpc_address, auth_key=KEY, deadlines=PATIENT):
            pass


async def test_agent_that_hangs_ends_every_call(wire: Wire) -> None:
    """An overdue reply closes the connection: all calls raise an error, and so does each later one."""
    async with connect(wire.rpc_address, auth_key=KEY, deadlines=HASTY) as agent:
        wire.pause()
        with hurried():
            outcomes = await asyncio.gather(agent.members(), agent.stats(), agent.members(), return_exceptions=True)
        assert {type(outcome) for outcome in outcomes} == {AgentUnreachable}
        assert str(outcomes[0]) == "no answer to `members` within 30 s"
        with pytest.raises(AgentUnreachable):
            await agent.members()
        wire.resume()


@pytest.mark.parametrize("hangs", [True, False])
async def test_stream_ends_with_its_agent(wire: Wire, *, hangs: bool) -> None:
    """A stream may be silent for long, so the client sends `stats` periodically to find an agent that hangs."""
    async with connect(wire.rpc_address, auth_key=KEY, deadlines=HASTY) as agent, agent.stream("user") as events:
        if hangs:
            wire.pause()
        else:
            await wire.kill()
        with pytest.raises(AgentUnreachable), hurried() if hangs else nullcontext():
            await first(events)
        wire.resume()


async def test_cancelled_call_does_not_disturb_other_calls(wire: Wire, agent: Agent) -> None:
    """Its reply is skipped."""
    wire.pause()
    cancelled, kept = asyncio.create_task(agent.stats()), asyncio.create_task(agent.members())
    await asyncio.sleep(0)  # both are sent
    cancelled.cancel()
    wire.resume()
    assert [member.name for member in await kept] == ["local"]
    assert cancelled.cancelled()
    assert isinstance(await agent.stats(), Stats)


# --- only on a real agent ----------------------------------------------------------------------------------------


@pytest.fixture
def encrypted(tmp_path: Path) -> Iterator[SerfAgent]:
    """An agent with encrypted gossip."""
    with SerfAgent(free_address(), tmp_path / "agent", name="local", encrypt_key=key_of(b"a")) as agent:
        yield agent


def key_of(letter: bytes) -> str:
    """Return a gossip key."""
    return base64.b64encode(letter * 16).decode()


async def test_keys_are_installed_used_removed_and_listed(encrypted: SerfAgent) -> None:
    """Each command returns a report of all nodes, and an error has the message of each node."""
    old, new = key_of(b"a"), key_of(b"b")
    async with connect(encrypted.rpc_address, deadlines=PATIENT) as agent:
        assert (await agent.list_keys()).keys == {old: 1}
        assert await agent.install_key(new) == KeyReport(keys={}, messages={}, nodes=1, responses=1, errors=0)
        with pytest.raises(KeysRefused, match="`remove-key` was refused: 1/1 nodes reported failure") as refused:
            await agent.remove_key(old)
        assert refused.value.report.errors == 1
        assert list(refused.value.report.messages) == ["local"]
        await agent.use_key(new)
        await agent.remove_key(old)
        assert (await agent.list_keys()).keys == {new: 1}


async def test_query_yields_acknowledgements_and_answers_as_they_arrive(wire: Wire, agent: Agent) -> None:
    """Other calls are possible meanwhile."""
    async with AsyncExitStack() as stack:
        asking = agent
        answering = await stack.enter_async_context(connect(wire.rpc_address, auth_key=KEY, deadlines=PATIENT))
        queries = await stack.enter_async_context(answering.stream("query:load"))

        async def answer() -> None:
            query = await first(queries)
            assert isinstance(query, QueryEvent)
            assert (query.name, query.payload) == ("load", b"now")
            await answering.respond(query, b"0.5")

        task = asyncio.create_task(answer())
        records: list[QueryAck | QueryAnswer] = []
        async with asyncio.timeout(WITHIN_S):
            async for record in asking.query("load", b"now", within=WITHIN_S, nodes=["local"]):
                records.append(record)
                assert await asking.members()
                if len(records) == 2:
                    break
        await task
    assert {type(record) for record in records} == {QueryAck, QueryAnswer}
    assert {record.sender for record in records} == {"local"}
    assert [record.payload for record in records if isinstance(record, QueryAnswer)] == [b"0.5"]


async def test_query_without_answers_ends_at_its_deadline(encrypted: SerfAgent) -> None:
    """No member matches the query."""
    async with asyncio.timeout(WITHIN_S), connect(encrypted.rpc_address, deadlines=PATIENT) as agent:
        assert [record async for record in agent.query("load", within=0.2, tags={"role": "none"})] == []
        assert await agent.members()
