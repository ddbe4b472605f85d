"""`rosterd keys` replaces the gossip key of all members, tested with real agents."""

import asyncio
import base64
import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from rosterd.errors import KeysError
from rosterd.serf.keys import Keyring, KeyTable, key_rotation
from rosterd.serf.missing_search import FILE, restarted_file
from testbed import forked_rosterd
from testbed.balancer import Balancer, until
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent

OLD = base64.b64encode(b"the-old-key-of-this-test-has-32-").decode()
WITHIN_S = 60.0
STEPS = 4
"""The number of lines that a rotation prints: begun, accepted, used, removed."""

PATIENT = {"profile": "wan"}
"""With these settings, a member that hangs does not count as failed for a minute."""


def keyring_of(agent: SerfAgent) -> Keyring:
    return Keyring(agent.directory / "keyring")


@pytest.fixture
def agents(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[list[SerfAgent]]:
    """Three members, each with its keys in a file; the parameter has their settings."""
    made: list[SerfAgent] = []
    with ExitStack() as stack:
        for number in range(3):
            directory = tmp_path / f"web{number}"
            directory.mkdir()
            (directory / "keyring").write_text(json.dumps([OLD]), encoding="ascii")
            agent = SerfAgent(
                free_address(),
                directory,
                tags={"node": f"web{number}"},
                join=tuple(one.gossip for one in made[:1]),
                settings=getattr(request, "param", PATIENT) | {"keyring_file": str(directory / "keyring")},
            )
            made.append(stack.enter_context(agent))
        until(lambda: all(alive_in(agent) == 3 for agent in made), "three members")
        yield made


def alive_in(agent: SerfAgent) -> int:
    return agent.command("members", "-status=alive").count("\n")


async def table_of(agent: SerfAgent) -> KeyTable:
    async with key_rotation(agent.rpc_address, None, WITHIN_S) as members:
        return await members.table()


def rosterd(agent: SerfAgent, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the command beside an agent, as an operator does."""
    environ = {"ROSTERD_SERF__RPC_ADDRESS": f"{agent.address}:{agent.ports[1]}"}
    return forked_rosterd.run(["keys", *arguments], os.environ | environ, "", within_s=240)


def test_rotation_replaces_the_key_of_all_members_permanently(agents: list[SerfAgent]) -> None:
    """The new key is still in use after a restart. A member that is down keeps the old key, and is named."""
    first, second, down = agents
    down.leave()
    until(lambda: alive_in(first) == 2, "end of the third member")
    keyring = f"--keyring={keyring_of(first)}"
    planned = rosterd(first, "rotate", keyring, "--dry-run")
    assert (planned.returncode, "web2 is away and would keep the old key" in planned.stdout) == (0, True), planned
    assert keyring_of(first).read() == (OLD,)

    done = rosterd(first, "rotate", keyring)
    assert (done.returncode, done.stderr) == (0, "")
    assert "is used by 2 members" in done.stdout
    assert "web2 is away and has the old key" in done.stdout
    (new,) = keyring_of(first).read()
    assert new != OLD
    assert new not in done.stdout
    assert keyring_of(second).read() == (new,)
    assert {path.name for path in first.directory.iterdir()} == {"keyring", "serf.json", "serf.log"}

    second.leave()
    second.start()
    until(lambda: alive_in(first) == 2, "second member after its restart")
    listed = rosterd(first, "list", "--json")
    assert (listed.returncode, json.loads(listed.stdout)["keys"][0]["members"]) == (0, 2)


class Interrupted(Exception):
    """Ends a rotation in its middle."""


@pytest.mark.parametrize("lines", range(1, STEPS))
async def test_rotation_that_was_interrupted_is_continued_with_the_same_key(
    lines: int, agents: list[SerfAgent]
) -> None:
    keyring, numbers = keyring_of(agents[0]), count(1)

    def interrupt(_: str) -> None:
        if next(numbers) == lines:
            raise Interrupted

    async with key_rotation(agents[0].rpc_address, None, WITHIN_S) as members:
        with pytest.raises(Interrupted):
            await members.rotate(keyring, interrupt)
        next_key = keyring.next_key()
        assert all(alive_in(agent) == 3 for agent in agents)
        await members.rotate(keyring, lambda _: None)
        table = await members.table()
    (new,) = table.keys
    assert new != OLD
    assert next_key in {new, None}
    assert table.is_settled
    assert [keyring_of(agent).read() for agent in agents] == [(new,)] * 3


async def test_member_that_does_not_answer_is_named_and_stays_connected(agents: list[SerfAgent]) -> None:
    """No member removes the old key before all have the new one."""
    keyring = keyring_of(agents[0])
    agents[2].pause()
    async with key_rotation(agents[0].rpc_address, None, 0) as members:
        with pytest.raises(KeysError, match=r"1 of 3 members did not respond: web2"):
            await members.rotate(keyring, print)
    agents[2].resume()
    async with key_rotation(agents[0].rpc_address, None, WITHIN_S) as members:
        await members.rotate(keyring, print)
    assert (await table_of(agents[2])).is_settled


@pytest.mark.parametrize("agents", [{"profile": "lan"}], indirect=True)
def test_member_that_hangs_until_serf_declares_it_failed_stops_the_rotation(agents: list[SerfAgent]) -> None:
    """Serf then reports success without it."""
    first, _, hung = agents
    keyring = f"--keyring={keyring_of(first)}"
    hung.pause()
    for options in (["--timeout=60"], ["--dry-run"]):
        refused = rosterd(first, "rotate", keyring, *options)
        assert (refused.returncode, "--without web2" in refused.stderr) == (13, True), refused
    assert keyring_of(first).read() == (OLD,)
    done = rosterd(first, "rotate", keyring, "--without=web2")
    assert (done.returncode, "web2 is away and has the old key" in done.stdout) == (0, True), done
    hung.resume()


def test_machine_that_only_the_status_remembers_stops_the_rotation(tmp_path: Path) -> None:
    """Serf forgets a failed member after an hour, or as here with a restart of the agent."""
    keyring, stored = tmp_path / "keyring", tmp_path / FILE
    keyring.write_text(json.dumps([OLD]), encoding="ascii")
    with Balancer(tmp_path, agent_settings={"keyring_file": str(keyring)}) as balancer:

        def rotate(*options: str) -> subprocess.CompletedProcess[str]:
            return balancer.daemon.command("keys", "rotate", f"--keyring={keyring}", *options)

        balancer.start()
        join = (balancer.agent.gossip,)
        with SerfAgent(free_address(), tmp_path / "web", tags={"node": "web1"}, join=join, encrypt_key=OLD) as web:
            until(lambda: alive_in(balancer.agent) == 2, "two members")
            web.kill()
            until(stored.exists, "the machine to be missing")
            record = json.loads(stored.read_text(encoding="utf-8"))

            with replace(web, name="web1-next") as successor:
                until(restarted_file(tmp_path).read, "the daemon to see the next agent")
                successor.leave()
            until(lambda: balancer.agent.command("members", "-status=left"), "the leave")
            assert "web1 is away" in rotate("--dry-run").stdout, "its killed agent no longer counts"

            balancer.daemon.end()
            balancer.agent.kill()
            balancer.agent.start()
            record["machines"][0]["since"] -= 7200
            stored.write_text(json.dumps(record), encoding="utf-8")
            balancer.daemon.start()
            until(lambda: balancer.daemon.status()["missing_nodes"], "the status to name the machine")
            for refused in rotate(), rotate("--dry-run"), rotate("--without=web2"):
                assert (refused.returncode, "--without web1" in refused.stderr) == (13, True), refused
            assert Keyring(keyring).read() == (OLD,)

            balancer.daemon.end()
            web.start()
            until(lambda: alive_in(balancer.agent) == 2, "the machine to return")
            assert rotate("--dry-run").returncode == 0, "the stopped daemon's file still names the machine"
            web.kill()
        balancer.agent.kill()
        balancer.agent.start()
        done = rotate("--without=web1")
        assert (done.returncode, "web1 is away and has the old key" in done.stdout) == (0, True), done

        stored.write_text("{", encoding="utf-8")
        refused = rotate()
        assert (refused.returncode, str(stored) in refused.stderr) == (13, True), refused


async def test_member_that_cannot_keep_the_key_is_named(agents: list[SerfAgent]) -> None:
    """The others accept both keys meanwhile, and the next run completes the rotation."""
    keyring, full = keyring_of(agents[0]), agents[1].directory / "keyring"
    full.unlink()
    full.mkdir()
    async with key_rotation(agents[0].rpc_address, None, 0) as members:
        with pytest.raises(KeysError, match=r"web1 .*keyring") as refused:
            await members.rotate(keyring, print)
    assert "again to continue" in str(refused.value)
    full.rmdir()
    await asyncio.to_thread(until, lambda: all(alive_in(agent) == 3 for agent in agents), "three members")
    async with key_rotation(agents[0].rpc_address, None, WITHIN_S) as members:
        await members.rotate(keyring, print)
        assert (await members.table()).is_settled


def test_agent_that_is_down_is_named(tmp_path: Path) -> None:
    down = SerfAgent(free_address(), tmp_path)
    listed = rosterd(down, "list")
    assert (listed.returncode, f"{down.address} port 7373: " in listed.stderr) == (5, True)


def test_agent_without_this_keyring_is_left_as_it_is(tmp_path: Path) -> None:
    """The agent would lose the new key at its next start."""
    (tmp_path / "keyring").write_text(json.dumps([OLD]), encoding="ascii")
    with SerfAgent(
        free_address(), tmp_path, encrypt_key=base64.b64encode(b"another-key-with-32-bytes-in-it-").decode()
    ) as agent:
        refused = rosterd(agent, "rotate", f"--keyring={tmp_path / 'keyring'}")
        assert (refused.returncode, "does not use the keys in" in refused.stderr) == (13, True)
        absent = rosterd(agent, "rotate", f"--keyring={tmp_path / 'none'}")
        assert (absent.returncode, "does not exist" in absent.stderr) == (13, True)
        assert asyncio.run(table_of(agent)).is_settled
