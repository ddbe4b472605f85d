"""The agent's behaviour on which rosterd relies: the same tests run on a real agent and on the fake."""

import asyncio
import random
from contextlib import asynccontextmanager
from ipaddress import ip_address
from typing import TYPE_CHECKING

import pytest

from rosterd.errors import SerfAuthRefused, SerfRefused, SerfUnreachable
from rosterd.model import MemberRecord, Snapshot
from rosterd.model.seed import Seed
from rosterd.serf.rpc import join, round_trips, send_event
from rosterd.serf.seeds import AntiEntropy, SeedJoiner
from rosterd.serf.subscription import SerfTiming, Subscription
from testbed.loopback import free_address, free_port
from testbed.serf_agent import SerfAgent
from tests.contract.serf_wires import FakeWire, RealWire, RecordingListener, Wire
from tests.support.loop_clock import hurried
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

QUICK = SerfTiming(request_timeout=30.0, backoff_first=0.05, backoff_max=0.2)
PATIENT_S = 60.0
"""Long enough for a busy machine; the benchmarks measure the real times."""


@pytest.fixture(params=["fake", "real"])
async def wire(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Wire]:
    """Give a local agent that is not started yet."""
    wire: Wire = FakeWire() if request.param == "fake" else RealWire(tmp_path)
    yield wire
    await wire.close()


def client_of(wire: Wire, listener: RecordingListener, key: str | None = None) -> Subscription:
    """Return a client with short waits."""
    rng = random.Random(1)  # noqa: S311  a seeded test
    return Subscription(address=wire.rpc_address, auth_key=key, timing=QUICK, listener=listener, rng=rng)


@asynccontextmanager
async def listening(wire: Wire, key: str | None = None) -> AsyncIterator[RecordingListener]:
    """Run a client and wait for its first snapshot; a client that ends by itself fails the test."""
    listener = RecordingListener()
    task = asyncio.create_task(client_of(wire, listener, key).run())
    try:
        await listener.until(lambda: listener.latest, PATIENT_S)
        yield listener
        assert not task.done()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_agent_is_reported_as_reached_before_its_first_snapshot(wire: Wire) -> None:
    await wire.start()
    async with listening(wire) as listener:
        assert listener.calls == ["reached", "snapshot"]
        assert listener.status("local") == "alive"
        assert listener.snapshots[0].health_score == 0
        assert listener.snapshots[0].encrypted is False


async def test_new_member_is_in_a_snapshot_with_its_tags(wire: Wire) -> None:
    await wire.start()
    async with listening(wire) as listener:
        await wire.add("web1", {"role": "backend", "port": "3001"})
        row = await listener.until(lambda: listener.record("web1"), PATIENT_S)
        assert row.tags == {b"role": b"backend", b"port": b"3001"}
        assert row.port == 7946


async def test_member_that_leaves_is_reported_as_leaving_and_then_as_left(wire: Wire) -> None:
    """Gossip loses some leaves, so the test tries up to five."""
    await wire.start()
    async with listening(wire) as listener:
        for name in ("web1", "web2", "web3", "web4", "web5"):
            if await is_seen_leaving(wire, listener, name):
                return
    pytest.fail("none of five leaves was reported as leaving and left")


async def is_seen_leaving(wire: Wire, listener: RecordingListener, name: str) -> bool:
    """Make a node join and leave; return True if its status was `leaving` and then `left`."""
    await wire.add(name, {})
    await listener.until(lambda: listener.status(name) == "alive", PATIENT_S)
    await wire.leave(name)
    await listener.until(lambda: listener.status(name) in {"left", "failed"}, PATIENT_S)
    statuses = [row.status for snapshot in listener.snapshots for row in snapshot.records if row.name == name.encode()]
    return b"leaving" in statuses and statuses[-1] == b"left"


async def test_changed_tag_is_in_a_snapshot(wire: Wire) -> None:
    """The agent's counters do not show a change of tags, but its log does."""
    await wire.start()
    async with listening(wire) as listener:
        await wire.set_tags({"weight": "10"})
        await listener.until(lambda: (row := listener.record("local")) and row.tags == {b"weight": b"10"}, PATIENT_S)


async def test_names_and_tags_are_passed_on_unchanged(wire: Wire) -> None:
    """The parser of members checks them, also for newlines and NUL."""
    await wire.start()
    name, tag = "evil\n  server s9 127.0.9.9:80\x00", "backend\r\n"
    async with listening(wire) as listener:
        await wire.add(name, {"role": tag})
        row = await listener.until(lambda: listener.record(name), PATIENT_S)
        assert row.tags == {b"role": tag.encode()}


async def test_agent_that_hangs_is_lost_at_the_deadline_and_reached_again(wire: Wire) -> None:
    """The agent accepts connections and does not answer."""
    await wire.start()
    async with listening(wire) as listener:
        wire.pause()
        with hurried():
            await listener.until(lambda: listener.errors, PATIENT_S)
        assert isinstance(listener.errors[0], SerfUnreachable)
        assert "no answer to `" in str(listener.errors[0])
        wire.resume()
        await listener.until(lambda: listener.calls[-2:] == ["reached", "snapshot"], PATIENT_S)


async def test_killed_agent_is_lost_and_reached_again_after_its_restart(wire: Wire) -> None:
    """The client retries, and reads the whole table again."""
    await wire.start()
    async with listening(wire) as listener:
        await wire.kill()
        await listener.until(lambda: len(listener.errors) >= 2, PATIENT_S)
        assert all(isinstance(error, SerfUnreachable) for error in listener.errors)
        await wire.start()
        await listener.until(lambda: listener.calls[-2:] == ["reached", "snapshot"], PATIENT_S)
        assert listener.calls.count("reached") == 2


async def test_client_with_the_agents_key_is_accepted(wire: Wire) -> None:
    await wire.start(auth_key="right")
    async with listening(wire, key="right") as listener:
        assert listener.status("local") == "alive"


@pytest.mark.parametrize(
    ("wanted", "given", "error"),
    [
        ("right", "wrong", r"auth key \(serf\.auth_key, serf\.auth_key_file\) was refused"),
        ("right", None, "required; set serf.auth_key_file"),
        (None, "any", r"auth key \(serf\.auth_key, serf\.auth_key_file\) was refused"),
    ],
)
async def test_wrong_missing_or_needless_key_is_fatal_at_the_start(
    wire: Wire, wanted: str | None, given: str | None, error: str
) -> None:
    """The settings must be corrected, so a retry cannot help. The error names the agent."""
    await wire.start(auth_key=wanted)
    listener = RecordingListener()
    with pytest.raises(SerfAuthRefused, match=error) as refused:
        await asyncio.wait_for(client_of(wire, listener, given).run(), PATIENT_S)
    assert wire.rpc_address[0] in str(refused.value)
    assert listener.calls == []


async def test_key_that_is_refused_later_is_a_lost_agent(wire: Wire) -> None:
    """An agent that has another key for a while must not end a running daemon."""
    await wire.start(auth_key="old")
    async with listening(wire, key="old") as listener:
        await wire.kill()
        await wire.start(auth_key="new")
        await listener.until(lambda: any(isinstance(error, SerfAuthRefused) for error in listener.errors), PATIENT_S)
        await wire.kill()
        await wire.start(auth_key="old")
        await listener.until(lambda: listener.calls[-2:] == ["reached", "snapshot"], PATIENT_S)


async def test_client_waits_for_an_agent_that_does_not_run_yet(wire: Wire) -> None:
    """The daemon may start before its agent."""
    await wire.start()
    await wire.kill()
    listener = RecordingListener()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(client_of(wire, listener).run())
        await listener.until(lambda: listener.errors, PATIENT_S)
        assert "Connection refused" in str(listener.errors[0])
        await wire.start()
        await listener.until(lambda: listener.latest, PATIENT_S)
        task.cancel()


async def test_join_adds_a_member(wire: Wire) -> None:
    """It returns the number of agents that it has reached."""
    await wire.start(auth_key="k")
    host, port = await wire.start_separate("web9")
    async with listening(wire, key="k") as listener:
        assert await join(wire.rpc_address, "k", f"{host}:{port}", PATIENT_S) == 1
        await listener.until(lambda: listener.status("web9") == "alive", PATIENT_S)


async def test_join_that_reaches_no_agent_is_an_error_with_the_agents_message(wire: Wire) -> None:
    await wire.start()
    with pytest.raises(SerfRefused, match="Failed to join"):
        await join(wire.rpc_address, None, f"127.0.0.1:{free_port()}", PATIENT_S)


async def test_join_with_a_wrong_key_is_refused(wire: Wire) -> None:
    await wire.start(auth_key="right")
    for key in ("wrong", None):
        with pytest.raises(SerfAuthRefused):
            await join(wire.rpc_address, key, "127.0.0.1:1", PATIENT_S)


async def test_join_through_an_agent_that_hangs_ends_at_the_deadline(wire: Wire) -> None:
    await wire.start()
    wire.pause()
    with pytest.raises(SerfUnreachable, match=r"within 0\.[12]\d* s"):
        await join(wire.rpc_address, None, "127.0.0.1:1", 0.2)


async def test_missing_seed_is_joined_although_other_seeds_do_not_answer(wire: Wire) -> None:
    await wire.start()
    host, port = await wire.start_separate("web9")
    dead = tuple(Seed("127.0.0.1", free_port()) for _ in range(5))
    async with listening(wire) as listener, asyncio.TaskGroup() as group:
        keeper = SeedJoiner(
            address=wire.rpc_address,
            auth_key=None,
            seeds=(*dead, Seed("no-such-host.invalid", 7946), Seed(host, port)),
            interval=0.2,
            join_timeout=PATIENT_S,
            latest=lambda: listener.latest,
        )
        task = group.create_task(keeper.run())
        row = await listener.until(lambda: listener.record("web9"), PATIENT_S)
        assert ip_address(row.address) == ip_address(host)
        task.cancel()


def anti_entropy(address, table):
    """Return a quick sync of the agent at this address with the members of the table."""
    return AntiEntropy(
        address=address,
        auth_key=None,
        interval=0.02,
        timeout=PATIENT_S,
        latest=lambda: Snapshot(table, 0),
        rng=random.Random(1),  # noqa: S311  a seeded test
    )


async def test_anti_entropy_adds_members_that_gossip_has_lost(wire: Wire) -> None:
    """It exchanges tables over TCP, although other members of the table do not answer."""
    await wire.start()
    host, port = await wire.start_separate("web9")
    alive = ((ip_address(host), port), *((ip_address("127.0.0.1"), free_port()) for _ in range(3)))
    table = tuple(MemberRecord(b"n%d" % n, at.packed, port, {}, b"alive") for n, (at, port) in enumerate(alive))
    async with listening(wire) as listener, asyncio.TaskGroup() as group:
        task = group.create_task(anti_entropy(wire.rpc_address, table).run())
        await listener.until(lambda: listener.status("web9") == "alive", PATIENT_S)
        task.cancel()


async def test_anti_entropy_delivers_user_events_that_gossip_has_not_brought(tmp_path):
    """A plain join would make the agent discard them. The fake has no clock for events."""
    with (
        SerfAgent(free_address(), tmp_path / "local", name="local") as local,
        SerfAgent(free_address(), tmp_path / "other", name="other") as other,
    ):
        await send_event(other.rpc_address, None, "deploy", lambda _: b"v2")
        table = (MemberRecord(b"other", ip_address(other.address).packed, 7946, {}, b"alive"),)
        async with asyncio.TaskGroup() as group:
            task = group.create_task(anti_entropy(local.rpc_address, table).run())
            await until(lambda: "user-event: deploy" in local.log)
            task.cancel()


async def test_round_trips_are_known_for_members_that_the_agent_has_probed(wire: Wire) -> None:
    """The agent probes one member a second."""
    await wire.start()
    await wire.add("web1", {})

    async def is_known() -> bool:
        found = await round_trips(wire.rpc_address, None, ["absent", "web1"])
        return found.keys() == {"web1"} and found["web1"] >= 0

    await until(is_known)
