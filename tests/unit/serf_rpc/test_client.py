"""The asyncio client, in addition to the contract tests: addresses, slow readers, and the end of connections."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from serf_rpc import AgentUnreachable, Deadlines, Event, OutOfStep, Records, RecordsLost, UserEvent, connect
from serf_rpc.client import host_and_port
from serf_rpc.connection import MAX_UNREAD
from testbed.serf_fake import FakeAgent, FakeMember

LONG_DEADLINES = Deadlines(reply_s=60.0, join_s=60.0)


@pytest.fixture
async def fake() -> AsyncIterator[FakeAgent]:
    """Return a running agent with one member."""
    fake = FakeAgent()
    fake.members["web1"] = FakeMember("web1")
    await fake.start()
    yield fake
    await fake.close()


@pytest.mark.parametrize(
    ("text", "where"),
    [
        ("127.0.0.1", ("127.0.0.1", 7373)),
        ("127.0.0.1:7374", ("127.0.0.1", 7374)),
        ("serf.example", ("serf.example", 7373)),
        ("[::1]", ("::1", 7373)),
        ("[::1]:7374", ("::1", 7374)),
    ],
)
def test_address_is_a_host_with_or_without_a_port(text: str, where: tuple[str, int]) -> None:
    """The default port is that of the agent."""
    assert host_and_port(text) == where


@pytest.mark.parametrize("text", ["", ":7373", "::1", "::1:7373", "host:", "host:x", "host:65536", "[]", "[host]:1"])
def test_invalid_address_is_an_error(text: str) -> None:
    """The message shows what an address looks like."""
    with pytest.raises(ValueError, match="is not host, host:port or"):
        host_and_port(text)


async def test_reader_that_is_too_slow_loses_only_its_subscription(fake: FakeAgent) -> None:
    """It reads the stored records first. The connection and other subscriptions continue."""
    async with (
        connect(fake.rpc_address, deadlines=LONG_DEADLINES) as agent,
        agent.stream("user") as slow,
        agent.stream("user:last") as other,
    ):
        for number in range(MAX_UNREAD + 1):
            fake.send_user_event({"Name": str(number), "Payload": b"", "Coalesce": False})
        fake.send_user_event({"Name": "last", "Payload": b"", "Coalesce": False})
        assert await agent.members()  # the reply arrives after all events
        assert [event.name async for event in first_user_event(other)] == ["last"]
        names: list[str] = []
        with pytest.raises(RecordsLost, match="more than 4096 records of `stream` are unread"):
            await read_into(names, slow)
        assert names == [str(number) for number in range(MAX_UNREAD)]
        assert await agent.members()
        assert fake.requests.count("stop") == 1


async def first_user_event(events: Records[Event]) -> AsyncIterator[UserEvent]:
    """Yield the first event, which is a user event."""
    async for event in events:
        assert isinstance(event, UserEvent)
        yield event
        return


async def read_into(names: list[str], events: Records[Event]) -> None:
    """Add the names of user events as they arrive."""
    async for event in events:
        assert isinstance(event, UserEvent)
        names.append(event.name)


async def test_unread_events_are_returned_before_the_error_of_a_lost_connection(fake: FakeAgent) -> None:
    """What the agent has sent before it died is not lost."""
    async with connect(fake.rpc_address, deadlines=LONG_DEADLINES) as agent, agent.stream("user") as events:
        fake.send_user_event({"Name": "before", "Payload": b"", "Coalesce": False})
        assert await agent.members()
        fake.kill()
        names: list[str] = []
        with pytest.raises(AgentUnreachable):
            await read_into(names, events)
    assert names == ["before"]


async def test_undecodable_bytes_end_the_current_call_and_all_later_ones(fake: FakeAgent) -> None:
    """Each of them raises `OutOfStep`."""
    async with connect(fake.rpc_address, deadlines=LONG_DEADLINES) as agent:
        fake.garble = lambda _reply: b"\xc1"
        with pytest.raises(OutOfStep, match=r"undecodable bytes|no map"):
            await agent.members()
        with pytest.raises(OutOfStep):
            await agent.members()


async def test_subscription_ends_when_its_loop_is_left(fake: FakeAgent) -> None:
    """A bare `async for` subscribes when it begins."""
    async with connect(fake.rpc_address, deadlines=LONG_DEADLINES) as agent:
        loop = asyncio.get_running_loop()
        loop.call_later(0.05, fake.write_log, "[INFO] agent: hello")
        async for line in agent.monitor():
            assert "agent" in line.text
            break
        async with asyncio.timeout(60.0):
            while "stop" not in fake.requests:  # noqa: ASYNC110  the loop's generator is closed a little later
                await asyncio.sleep(0.01)
        assert await agent.members()


async def test_subscription_has_begun_once_the_agent_answers_the_next_request(fake: FakeAgent) -> None:
    """An agent accepts a stream before it sends records, so an event from another connection could be missed."""
    async with connect(fake.rpc_address, deadlines=LONG_DEADLINES) as agent, agent.stream("user"):
        assert fake.requests == ["handshake", "stream", "stats"]


async def test_connection_is_closed_at_the_end_of_the_block(fake: FakeAgent) -> None:
    """Later calls raise an error."""
    async with connect(fake.rpc_address, deadlines=LONG_DEADLINES) as agent:
        assert await agent.members()
    await fake.until_disconnected()
    with pytest.raises(AgentUnreachable, match="the connection is closed"):
        await agent.members()


async def test_deadline_of_a_call_begins_when_the_call_before_it_is_answered(fake: FakeAgent) -> None:
    """The agent answers in the order of the requests."""
    fake.joinable["10.0.0.9:7946"] = FakeMember("web9")
    deadlines = Deadlines(reply_s=0.5, join_s=60.0)
    async with connect(fake.rpc_address, deadlines=deadlines) as agent:
        fake.pause()
        joining = asyncio.create_task(agent.join(["10.0.0.9:7946"]))
        listing = asyncio.create_task(agent.members())
        await asyncio.sleep(deadlines.reply_s + 0.1)
        assert not listing.done()
        fake.resume()
        assert await joining == 1
        assert {member.name for member in await listing} == {"web1", "web9"}
