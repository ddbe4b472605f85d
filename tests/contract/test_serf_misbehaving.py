"""An agent with wrong, missing, too many or very large replies: the client reports the error and connects again."""

import asyncio
import random
import socket
import threading
import tracemalloc
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import msgpack
import pytest
import structlog

from rosterd.errors import SerfError, SerfOutOfStep, SerfUnreachable
from rosterd.model import MemberRecord, Snapshot
from rosterd.model.seed import Seed
from rosterd.serf.queries.act_event import EVENT, Act, payload_of
from rosterd.serf.responder import BalancerResponder
from rosterd.serf.seeds import SeedJoiner
from rosterd.serf.subscription import SerfTiming, Subscription
from testbed.loopback import free_port
from testbed.serf_fake import FakeAgent, FakeMember, many_members, with_empty_maps
from tests.contract.serf_wires import RecordingListener
from tests.support.loop_clock import hurried
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

QUICK = SerfTiming(request_timeout=30.0, poll_interval=0.02, backoff_first=0.02, backoff_max=0.1)
PATIENT_S = 60.0


@pytest.fixture
async def agent() -> AsyncIterator[FakeAgent]:
    """A running fake agent with its own member."""
    agent = FakeAgent()
    agent.members["local"] = FakeMember("local", "127.77.0.1")
    await agent.start()
    yield agent
    await agent.close()


@asynccontextmanager
async def listening_to(agent: FakeAgent, timing: SerfTiming = QUICK) -> AsyncIterator[RecordingListener]:
    """Run a client; one that ends by itself fails the test."""
    listener = RecordingListener()
    rng = random.Random(1)  # noqa: S311  a seeded test
    client = Subscription(address=agent.rpc_address, auth_key=None, timing=timing, listener=listener, rng=rng)
    task = asyncio.create_task(client.run())
    try:
        yield listener
        assert not task.done()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.parametrize(
    ("garble", "kind"),
    [
        (lambda _: b"HTTP/1.1 400 Bad Request\r\n\r\n", SerfOutOfStep),
        (lambda _: b"\xc1", SerfOutOfStep),
        (lambda data: data.replace(b"Seq", b"Sea"), SerfOutOfStep),
        (lambda data: data + data, SerfOutOfStep),
        (lambda data: data.replace(b"Members\x91", b"Members\xc0"), SerfOutOfStep),
        (lambda data: data.replace(b"health_score", b"wealth_score"), SerfOutOfStep),
        (lambda data: data[:-1], SerfUnreachable),
        (lambda _: b"", SerfUnreachable),
    ],
    ids=["http", "no-msgpack", "no-seq", "twice", "no-list", "no-score", "short", "silent"],
)
async def test_invalid_reply_is_a_lost_agent_until_replies_are_valid_again(
    agent: FakeAgent, garble: Callable[[bytes], bytes], kind: type[SerfError]
) -> None:
    """The error has the right type, and no snapshot is made of the reply."""
    agent.garble = garble
    async with listening_to(agent) as listener:
        with hurried() if kind is SerfUnreachable else nullcontext():
            await listener.until(lambda: listener.errors, PATIENT_S)
        assert type(listener.errors[0]) is kind
        assert listener.snapshots == []
        agent.garble = None
        await listener.until(lambda: listener.latest, PATIENT_S)


async def test_client_connects_again_after_an_invalid_reply_in_a_running_session(agent: FakeAgent) -> None:
    """The next snapshot comes from the new session."""
    async with listening_to(agent) as listener:
        await listener.until(lambda: listener.latest, PATIENT_S)
        agent.garble = lambda data: data + b"\xc1"
        await listener.until(lambda: listener.errors, PATIENT_S)
        agent.garble = None
        await listener.until(lambda: listener.calls[-2:] == ["reached", "snapshot"], PATIENT_S)
        assert listener.calls[:3] == ["reached", "snapshot", "lost"]


async def test_ten_thousand_members_are_read(agent: FakeAgent) -> None:
    """A table of 2 MB arrives in many pieces and is one snapshot, and a single change in it is found."""
    agent.members |= {member.name: member for member in many_members(10_000)}
    async with listening_to(agent, replace(QUICK, request_timeout=PATIENT_S)) as listener:
        await listener.until(lambda: listener.latest and len(listener.latest.records) == 10_001, PATIENT_S)
        agent.put(FakeMember("web7", "10.0.0.7", status="failed"))
        await listener.until(lambda: listener.status("web7") == "failed", PATIENT_S)


async def test_member_list_of_empty_maps_is_refused_within_little_memory(agent: FakeAgent) -> None:
    """Decoded as a whole, such a reply would take 1.2 GB."""
    async with listening_to(agent, replace(QUICK, request_timeout=60.0)) as listener:
        await listener.until(lambda: listener.latest, PATIENT_S)
        agent.garble = with_empty_maps
        tracemalloc.start()
        try:
            await listener.until(lambda: listener.errors, PATIENT_S)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        agent.garble = None
        assert type(listener.errors[0]) is SerfOutOfStep
        assert peak < 300 * 1024 * 1024  # with the memory of the fake agent
        await listener.until(lambda: listener.calls[-2:] == ["reached", "snapshot"], PATIENT_S)


async def test_missing_memory_ends_only_the_session(agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    """A table that does not fit into memory is a lost agent, and the daemon continues."""
    has_memory = False
    decode = msgpack.unpackb

    def unpackb(data: bytes, **options: object) -> object:
        if not has_memory:
            raise MemoryError
        return decode(data, **options)

    monkeypatch.setattr(msgpack, "unpackb", unpackb)
    async with listening_to(agent) as listener:
        await listener.until(lambda: listener.errors, PATIENT_S)
        assert "no memory" in str(listener.errors[0])
        has_memory = True
        await listener.until(lambda: listener.latest, PATIENT_S)


async def test_ten_thousand_log_lines_cause_few_reads_of_the_table(agent: FakeAgent) -> None:
    async with listening_to(agent) as listener:
        await listener.until(lambda: listener.latest, PATIENT_S)
        agent.requests.clear()
        for _ in range(10_000):
            agent.write_log("[INFO] serf: EventMemberUpdate: local")
        agent.put(FakeMember("last", "127.77.0.9"))
        await listener.until(lambda: listener.record("last"), PATIENT_S)
        assert agent.requests.count("members") < 100


async def test_exception_of_the_listener_ends_the_client(agent: FakeAgent) -> None:
    """It is a bug of the daemon, and not a lost agent."""

    class Buggy(RecordingListener):
        def agent_reached(self) -> None:
            raise LookupError("a bug")

    asyncio.get_running_loop().set_exception_handler(lambda _loop, _context: None)  # asyncio reports it too
    rng = random.Random(1)  # noqa: S311  a seeded test
    listener = Buggy()
    client = Subscription(address=agent.rpc_address, auth_key=None, timing=QUICK, listener=listener, rng=rng)
    with pytest.raises(LookupError, match="a bug"):
        await asyncio.wait_for(client.run(), PATIENT_S)
    assert listener.errors == []


async def test_cancellation_closes_the_connection(agent: FakeAgent) -> None:
    async with listening_to(agent) as listener:
        await listener.until(lambda: listener.latest, PATIENT_S)
        assert agent.connections == 1
    await agent.until_disconnected()
    assert agent.connections == 0


# --- the responder -----------------------------------------------------------------------------------------------


def responder_of(agent: FakeAgent, is_agent_up: Callable[[], bool]) -> BalancerResponder:
    return BalancerResponder(
        address=agent.rpc_address, auth_key=None, answers={}, is_agent_up=is_agent_up, retry_s=0.01
    )


async def test_responder_reconnects_when_the_subscription_has(agent: FakeAgent) -> None:
    is_up = asyncio.Event()
    task = asyncio.create_task(responder_of(agent, is_up.is_set).run())
    await until(lambda: "stream" in agent.requests)
    await agent.close()
    await agent.start()
    await asyncio.sleep(0.1)
    assert agent.connections == 0
    is_up.set()
    await until(lambda: agent.requests.count("stream") == 2)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_many_notes_of_operators_are_logged_without_delay(agent: FakeAgent) -> None:
    """Queries follow them on the same connection, and must be answered within two seconds."""
    responder = responder_of(agent, is_agent_up=lambda: True)
    note = {"Name": EVENT, "Payload": payload_of(Act("drain web1", "root", "lb1", "")), "Coalesce": False}
    notes = 1000
    with structlog.testing.capture_logs() as logs:
        task = asyncio.create_task(responder.run())
        await until(lambda: "stream" in agent.requests)
        for _ in range(notes):
            agent.send_user_event(note)
        await until(lambda: [line["event"] for line in logs].count("operator.acted") == notes)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


# --- seeds -------------------------------------------------------------------------------------------------------


def keeper_of(agent: FakeAgent, seed: Seed, latest: Callable[[], Snapshot | None]) -> SeedJoiner:
    """Return a joiner of one seed without a pause between its checks."""
    return SeedJoiner(
        address=agent.rpc_address,
        auth_key=None,
        seeds=(seed,),
        interval=0.001,
        join_timeout=PATIENT_S,
        latest=latest,
    )


def names_of(logs: list[structlog.typing.EventDict], seed: str) -> list[str]:
    """Return the log events of a seed."""
    return [entry["event"] for entry in logs if entry["seed"] == seed]


async def test_state_of_a_seed_is_logged_when_it_changes(agent: FakeAgent) -> None:
    """Repeated failures are one line, and the join is another one."""
    table = Snapshot((), 0)
    seed = Seed("127.77.0.3", 7946)
    with structlog.testing.capture_logs() as logs:
        task = asyncio.create_task(keeper_of(agent, seed, lambda: table).run())
        await until(lambda: agent.requests.count("join") >= 3)
        agent.joinable["127.77.0.3:7946"] = FakeMember("web9", "127.77.0.3")
        await until(lambda: "web9" in agent.members)
        tried = agent.requests.count("join")
        await until(lambda: agent.requests.count("join") >= tried + 3)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert names_of(logs, "127.77.0.3:7946") == ["seed.join_failed", "seed.joined"]


async def test_seed_is_joined_only_while_it_is_missing_in_the_table(agent: FakeAgent) -> None:
    present = Snapshot((MemberRecord(b"web9", bytes((127, 77, 0, 3)), 7946, {}, b"alive"),), 0)
    tables = [None, present, present, present]
    looked = 0

    def latest() -> Snapshot | None:
        nonlocal looked
        looked += 1
        return tables[min(looked, len(tables)) - 1]

    task = asyncio.create_task(keeper_of(agent, Seed("127.77.0.3", 7946), latest).run())
    await until(lambda: looked > 20)
    assert agent.requests == []
    tables.append(Snapshot((), 0))
    await until(lambda: "join" in agent.requests)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_name_that_does_not_resolve_is_logged_once(agent: FakeAgent) -> None:
    """It is looked up again all the same."""
    looked = 0

    def latest() -> Snapshot:
        nonlocal looked
        looked += 1
        return Snapshot((), 0)

    seed = Seed("a" * 64, free_port())
    with structlog.testing.capture_logs() as logs:
        task = asyncio.create_task(keeper_of(agent, seed, latest).run())
        await until(lambda: looked > 10)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert names_of(logs, str(seed)) == ["seed.unresolved"]


async def test_name_that_does_not_resolve_delays_no_other_seed(
    agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The resolver has not answered yet when the other seed is joined."""
    answers, resolve = threading.Event(), socket.getaddrinfo

    def resolve_late(*arguments: Any, **options: Any) -> object:
        return answers.wait(PATIENT_S) and resolve(*arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_late)
    agent.joinable["127.77.0.3:7946"] = FakeMember("web9", "127.77.0.3")
    keeper = SeedJoiner(
        address=agent.rpc_address,
        auth_key=None,
        seeds=(Seed("lb.example", 7946), Seed("127.77.0.3", 7946)),
        interval=1.0,
        join_timeout=2 * PATIENT_S,
        latest=lambda: Snapshot((), 0),
    )
    task = asyncio.create_task(keeper.run())
    try:
        with structlog.testing.capture_logs() as logs:
            await until(lambda: "web9" in agent.members)
        assert names_of(logs, "lb.example:7946") == []
    finally:
        answers.set()
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_joiner_without_seeds_ends_at_once(agent: FakeAgent) -> None:
    keeper = SeedJoiner(
        address=agent.rpc_address, auth_key=None, seeds=(), interval=1.0, join_timeout=1.0, latest=lambda: None
    )
    await asyncio.wait_for(keeper.run(), PATIENT_S)
    assert agent.requests == []
