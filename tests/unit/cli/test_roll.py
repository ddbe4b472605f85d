"""The state of the nodes after `rosterd roll` has stopped."""

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from rosterd.cli.cluster import AgentAccess
from rosterd.cli.cluster import Cluster as AgentCluster
from rosterd.cli.rolling.lost_states import LostStates
from rosterd.cli.rolling.roll import Roll, carry_out
from rosterd.errors import DaemonUnreachable, RollStopped
from rosterd.model.member import ServerUse
from rosterd.serf import roll_lock
from rosterd.serf.node_names import Node
from rosterd.serf.queries.maintenance_query import FOLLOWS, Message, Switches, payload_of
from rosterd.serf.queries.server_use_query import response_of
from testbed.serf_fake import FakeAgent, FakeMember
from tests.page.scenes import server, service

NODES = ("web1", "web2", "web3")

FAILS_FOR_WEB2 = ("sh", "-c", "test {} != web2")

SIGNALLED_TWICE = """
import os, pathlib, signal, time
status = pathlib.Path(f"/proc/{os.getppid()}/status")
for _ in range(2):
    os.kill(os.getppid(), signal.SIGTERM)
    while int(status.read_text().split("ShdPnd:")[1].split()[0], 16):  # two pending signals would count as one
        time.sleep(0.01)
time.sleep(60)
"""


class Cluster:
    """A fake agent, three nodes that accept any state, and a balancer that follows them."""

    def __init__(self) -> None:
        self.serf = FakeAgent()
        self.daemon_answers = sys.maxsize
        """The number of answers before the daemon stops."""
        self.serf.members["lb1"] = FakeMember("lb1", tags={"role": "balancer"})
        self.serf.handlers["lb1"] = self._use
        for name in NODES:
            self.serf.members[name] = FakeMember(name, tags={"role": "backend"})
            self.serf.handlers[name] = self._set

    @property
    def drained(self) -> list[str]:
        """The nodes that get no traffic."""
        return [name for name in NODES if "state" in self.serf.members[name].tags]

    def answers(self) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
        """Return the status, with one service that all nodes serve, and the members."""
        if not self.daemon_answers:
            raise DaemonUnreachable("no answer")
        self.daemon_answers -= 1
        members = [{"name": name, "node": name} for name in NODES]
        return {"services": [service("web", *map(server, (*NODES, "web4")))]}, {"members": members}

    async def roll(self, command: Sequence[str], at_most: int = 1, command_s: float = 20) -> None:
        """Roll over all nodes."""
        steps = Roll(tuple(command), {"role": "backend"}, "", at_most, wait_s=20, command_s=command_s, watch_s=0)
        await carry_out(steps, AgentCluster(AgentAccess(self.serf.rpc_address, None), lambda _: None), self.answers)

    def _set(self, payload: bytes) -> bytes:
        state, name = payload.decode().split()
        self.serf.set_tags(name, {"role": "backend"} | ({} if state == "ready" else {"state": state}))
        return b"ok"

    def _use(self, payload: bytes) -> bytes:
        if payload.startswith(b"{"):
            return payload_of(Message(Switches(), state=FOLLOWS))
        is_out = payload.decode().strip() in self.drained
        return response_of(
            ServerUse(not is_out, 0, "" if is_out else "serves", "", "out" if is_out else "", services=1)
        )


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    """The cluster, with its agent started."""
    cluster = Cluster()
    cluster.serf.instant_queries.add(roll_lock.QUERY.encode())
    await cluster.serf.start()
    yield cluster
    await cluster.serf.close()


async def test_only_the_node_with_the_failed_command_stays_drained(cluster: Cluster) -> None:
    """The other nodes drained at the same time return to service."""
    with pytest.raises(RollStopped, match="the command for web2 ended with code 1; it stays drained, until") as stopped:
        await cluster.roll(FAILS_FOR_WEB2, at_most=3)
    assert cluster.drained == ["web2"]
    assert "web3 ended" not in str(stopped.value)


@pytest.mark.parametrize("restarts", [True, False])
async def test_node_that_keeps_its_name_gets_only_a_lost_state_again(
    *, restarts: bool, cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen_away, see = asyncio.Event(), LostStates.see

    def see_and_tell(states: LostStates, node: Node) -> None:
        see(states, node)
        if not node.is_alive:
            seen_away.set()

    monkeypatch.setattr(LostStates, "see", see_and_tell)
    cluster.serf.set_tags("web1", {"role": "backend", "state": "maint"})
    command = tmp_path / "web1"
    os.mkfifo(command)
    rolling = asyncio.create_task(cluster.roll(["sh", "-c", f"test {{}} != web1 || cat {command}"], at_most=3))
    with await asyncio.to_thread(command.open, "wb"):
        if restarts:
            cluster.serf.begin_to_leave("web1")
            await asyncio.wait_for(seen_away.wait(), 20)
        cluster.serf.put(FakeMember("web1", tags={"role": "backend"}))
    await rolling
    assert cluster.drained == (["web1"] if restarts else [])


@pytest.mark.parametrize(
    ("sights", "is_lost"),
    [
        (["web1 left maint", "web1 alive ready", "web1 alive ready"], True),
        (["web1-2 alive ready"], True),
        (["web1 alive ready", "web1 left ready", "web1 alive ready"], False),
        (["web1 failed maint", "web1 alive maint", "web1 alive ready"], False),
    ],
)
def test_state_that_ends_before_or_after_a_restart_is_not_lost(sights: list[str], *, is_lost: bool) -> None:
    states = LostStates(Node("web1", "web1", "alive", "maint", {"shop": "maint"}))
    for name, status, state in map(str.split, sights):
        states.see(Node(name, "web1", status, state, {} if state == "ready" else {"shop": state}))
    assert states.lost == ({"web1", "web1/shop"} if is_lost else set())


async def test_command_that_does_not_exist_changes_nothing(cluster: Cluster, tmp_path: Path) -> None:
    with pytest.raises(RollStopped, match=r"web1: the command cannot be run: .*absent: no such program"):
        await cluster.roll([str(tmp_path / "absent")])
    assert cluster.drained == []


async def test_command_that_hangs_is_killed_with_its_children_and_stops_the_roll(
    cluster: Cluster, tmp_path: Path
) -> None:
    """The pipe is closed only when no process of the command is left."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    with pytest.raises(RollStopped, match=r"the command for web1 did not end within 0.2 s; it stays drained, until"):
        await cluster.roll(["sh", "-c", f"sleep 600 >{pipe} & wait"], command_s=0.2)
    os.set_blocking(reader, True)
    assert os.read(reader, 1) == b""
    os.close(reader)
    assert cluster.drained == ["web1"]


async def test_closed_terminal_stops_the_roll_after_the_current_node(cluster: Cluster) -> None:
    with pytest.raises(RollStopped, match="stopped by a signal\n1 of 3 nodes are done; resume with --after web1"):
        await cluster.roll(["sh", "-c", "kill -HUP $PPID"])
    assert cluster.drained == []


async def test_error_after_a_second_signal_names_the_drained_node(cluster: Cluster) -> None:
    """The command ends at once."""
    with pytest.raises(RollStopped, match="web1 may be drained, until `rosterd ready web1`\n0 of 3 nodes are done"):
        await cluster.roll([sys.executable, "-c", SIGNALLED_TWICE])
    assert cluster.drained == ["web1"]
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


@pytest.fixture
def _ignores_hangup() -> Iterator[None]:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.mark.usefixtures("_ignores_hangup")
async def test_roll_with_nohup_continues_after_its_terminal_is_closed(cluster: Cluster, tmp_path: Path) -> None:
    """The signal arrives while the first command runs."""
    await cluster.roll(["sh", "-c", f"kill -HUP $PPID; echo {{}} >>{tmp_path}/done"])
    assert (tmp_path / "done").read_text().split() == [*NODES]


async def test_error_of_a_roll_names_the_last_finished_node_if_the_daemon_stops(cluster: Cluster) -> None:
    """The operator can continue after that node."""
    cluster.daemon_answers = 2
    with pytest.raises(RollStopped, match="web2: no answer\n1 of 3 nodes are done; resume with --after web1"):
        await cluster.roll(["true"])
    assert cluster.drained == []
