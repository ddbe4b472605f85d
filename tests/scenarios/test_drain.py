"""`rosterd drain`, `maint`, `ready` and `roll` with real agents, the shipped handler, two balancers and traffic."""

import asyncio
import json
import os
import pwd
import re
import sys
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from demo.local.cluster import LocalCluster, Node
from demo.local.processes import processes_of
from demo.traffic.haproxy_view import HAProxyUnreadableError, ServerView, read_servers
from demo.traffic.load import Load, LoadPlan, failures, first_answer, last_answer
from demo.waiting import ask_until
from rosterd.cli.queries import ACTS
from testbed.load import PATIENT_S, load_in_a_task
from tests.support.supervised_cluster import supervised_cluster

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from compose.commands import CommandResult
    from demo.traffic.load import Sample

TIMEOUT_S = 60.0
USUAL_WEIGHT = 100


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """Two balancers and two web nodes; all processes are killed at the end."""
    with supervised_cluster(tmp_path_factory.mktemp("c")) as made:
        for name in ("balancer", "balancer2"):
            made.add_balancer(name)
        for _ in range(2):
            made.add_web()
        yield made


@pytest.fixture
async def cluster(running: LocalCluster) -> AsyncIterator[LocalCluster]:
    """The same cluster, with both web nodes up on each balancer; afterwards both nodes are made ready again."""
    for name in ("web1", "web2"):
        await seen(running, name, weight=USUAL_WEIGHT, up=True)
    yield running
    fine(await running.rosterd(running.node("balancer"), "ready", "web1", "web2"))


async def server_of(cluster: LocalCluster, balancer: str, node: str) -> ServerView | None:
    """Return a node's server in a balancer's HAProxy; None if there is none, or no answer."""
    address = cluster.node(node).address
    try:
        servers = await read_servers(cluster.node(balancer).runtime_socket)
    except HAProxyUnreadableError:
        return None
    return next((server for server in servers if server.address == address), None)


async def seen(cluster: LocalCluster, node: str, *, up: bool, weight: int | None = None) -> None:
    """Wait until both balancers have a node up or down, and with this weight, if one is given."""
    for balancer in ("balancer", "balancer2"):

        async def as_expected(balancer: str = balancer) -> bool:
            server = await server_of(cluster, balancer, node)
            return server is not None and server.is_up == up and weight in (None, server.weight)

        await ask_until(as_expected, TIMEOUT_S, f"{balancer} to have {node} with weight {weight}, up: {up}")


@asynccontextmanager
async def load_on(balancer: Node, cluster: LocalCluster) -> AsyncIterator[Load]:
    """Send requests meanwhile, and fail if a request failed."""
    async with load_in_a_task(LoadPlan(balancer.address, cluster.ports.http, timeout_s=PATIENT_S)) as load:
        await ask_until(lambda: len(load.samples) > 20, TIMEOUT_S, "requests")
        yield load
    assert failures(load.samples, 0.0, float("inf")) == ()


async def gets_nothing(load: Load, node: Node) -> None:
    """Check that a node gets none of the next requests."""
    now = asyncio.get_running_loop().time()

    def later() -> list[Sample]:
        return [sample for sample in load.samples if sample.sent > now]

    await ask_until(lambda: len(later()) > 40, TIMEOUT_S, "more requests")
    assert last_answer(later(), node.address) is None


async def gets_some(load: Load, node: Node) -> None:
    """Wait until a node answers a new request."""
    now = asyncio.get_running_loop().time()
    await ask_until(lambda: first_answer(load.samples, node.address, now) is not None, TIMEOUT_S, f"{node.name}")


async def states(cluster: LocalCluster, node: str) -> dict[str, str]:
    """Return the tag `state` of each alive incarnation of a node, as another web node's agent has it."""
    ended = await cluster.serf(cluster.node("web2"), "members", "-format=json", "-status=alive", "-tag", f"node={node}")
    found = json.loads(ended.stdout)["members"] or ()  # Serf writes null for none
    return {member["name"]: member["tags"].get("state", "") for member in found}


def fine(ended: CommandResult) -> str:
    """Check that a command succeeded, and return its output."""
    assert (ended.code, ended.stderr) == (0, "")
    return ended.stdout


async def test_drain_applies_to_all_balancers_and_is_kept_over_a_restart_of_the_agent(cluster: LocalCluster) -> None:
    """The command runs at one balancer. No request fails, and `rosterd ready` undoes the drain."""
    balancer, web = cluster.node("balancer"), cluster.node("web1")
    async with load_on(balancer, cluster) as load:
        await gets_some(load, web)
        (before,) = await states(cluster, "web1")
        shown = fine(await cluster.rosterd(balancer, "drain", "web1"))
        assert shown.startswith(f"web1 ({before}) drains; seen in the cluster after ")
        await seen(cluster, "web1", weight=0, up=True)
        await gets_nothing(load, web)

        # The new agent is a member with another name. It starts with the tags of the last one.
        fine(await cluster.supervisorctl(web, "restart", "serf"))

        async def is_drained_again() -> bool:
            found = await states(cluster, "web1")
            return len(found) == 1 and before not in found and set(found.values()) == {"drain"}

        await ask_until(is_drained_again, TIMEOUT_S, "the new agent of web1 to drain")
        assert fine(await cluster.rosterd(balancer, "drain", "web1")).endswith("drains; as before\n")
        await seen(cluster, "web1", weight=0, up=True)
        await gets_nothing(load, web)

        answer = json.loads(fine(await cluster.rosterd(balancer, "ready", "--json", "web1")))
        assert answer["state"] == "ready"
        assert answer["nodes"][0]["after_s"] > 0
        await seen(cluster, "web1", weight=USUAL_WEIGHT, up=True)
        await gets_some(load, web)
        assert set((await states(cluster, "web1")).values()) == {""}


async def test_command_for_a_node_without_the_handler_is_an_error_with_a_remedy(cluster: LocalCluster) -> None:
    """A balancer has no handler. The command still applies to the other nodes."""
    balancer, web = cluster.node("balancer"), cluster.node("web1")
    async with load_on(balancer, cluster) as load:
        fine(await cluster.rosterd(balancer, "maint", "web1"))
        await seen(cluster, "web1", up=False)
        await gets_nothing(load, web)
        ended = await cluster.rosterd(balancer, "ready", "web1", "balancer2", "--timeout", "30")
        assert ended.code == 0
        ended = await cluster.rosterd(balancer, "drain", "web1", "balancer2", "--timeout", "6")
        assert ended.code == 10
        assert ended.stdout.startswith("web1 (")
        assert "balancer2 (balancer2-" in ended.stderr
        assert ended.stderr.endswith("on the node itself: serf tags -set state=drain\n")


def command_lines(node: Node) -> str:
    """Return the present command lines of all processes of a node."""
    session = json.loads((node.directory / "node.json").read_text())["session"]
    found = []
    for pid in processes_of(session, node.directory):
        try:
            found.append(Path(f"/proc/{pid}/cmdline").read_bytes())
        except OSError:  # the process has ended meanwhile
            continue
    return b"\n".join(found).decode(errors="replace")


async def test_no_key_is_in_the_process_list(cluster: LocalCluster) -> None:
    """While the handler runs, no process of the node has the key of the RPC or of the gossip in its arguments."""
    web = cluster.node("web1")
    keys = [(cluster.directory / "secrets" / name).read_text() for name in ("rpc_auth", "encrypt_key")]
    command = asyncio.create_task(cluster.rosterd(cluster.node("balancer"), "drain", "web1"))
    lines: list[str] = []
    while not command.done() or not lines:
        lines.append(command_lines(web))
        await asyncio.sleep(0)
    fine(await command)
    assert any("state_handler" in line for line in lines), "the handler was never seen"
    assert not [line for line in lines if any(key in line for key in keys)]


async def test_last_server_that_answers_is_drained_only_with_force(cluster: LocalCluster) -> None:
    """Without `--force` the command changes nothing; with it the balancers still keep the last server in service."""
    balancer = cluster.node("balancer")
    async with load_on(balancer, cluster) as load:
        ended = await cluster.rosterd(balancer, "drain", "web1", "web2")
        assert ended.code == 10
        assert "nodes: no server would be left but " in ended.stderr
        assert {*(await states(cluster, "web1")).values(), *(await states(cluster, "web2")).values()} == {""}
        fine(await cluster.rosterd(balancer, "drain", "--force", "web1", "web2"))
        now = asyncio.get_running_loop().time()
        await ask_until(lambda: len([each for each in load.samples if each.sent > now]) > 40, TIMEOUT_S, "requests")


NOTE_DRAINED = """
import json, sys, urllib.request
node, url, file = sys.argv[1:]
services = json.load(urllib.request.urlopen(url))["services"]
drained = sum(server["weight"] == 0 for service in services for server in service["servers"])
open(file, "a").write(f"{node} {drained}\\n")
"""
"""The command of a roll: adds a line with its node and the number of drained servers."""


@asynccontextmanager
async def unfinished_uploads(balancer: Node, cluster: LocalCluster) -> AsyncIterator[None]:
    """Keep requests open on both web nodes until the block ends; none of them may fail."""
    body = '{"delay": 0}'
    head = (
        "POST /delay HTTP/1.1\r\nHost: test\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nExpect: 100-continue\r\n\r\n"
    )
    with ExitStack() as stack:
        connections = []
        for _ in range(8):
            reader, writer = await asyncio.open_connection(balancer.address, cluster.ports.http)
            stack.callback(writer.close)
            connections.append((reader, writer))
            writer.write(head.encode())
            assert await next_status(reader) == 100
        yield
        for reader, writer in connections:
            writer.write(body.encode())
            assert await next_status(reader) == 200


async def next_status(reader: asyncio.StreamReader) -> int:
    head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), TIMEOUT_S)
    return int(head.split()[1])


async def test_drain_with_wait_returns_when_the_last_request_has_finished(cluster: LocalCluster) -> None:
    """A wait that is too short ends with an error that has each balancer's number of requests."""
    balancer = cluster.node("balancer")
    async with unfinished_uploads(balancer, cluster):
        patient = asyncio.create_task(cluster.rosterd(balancer, "drain", "web1", "--wait", str(TIMEOUT_S)))
        await seen(cluster, "web1", weight=0, up=True)
        hasty = await cluster.rosterd(balancer, "drain", "web1", "--wait", "0.1")
        assert hasty.code == 10
        assert re.search(r"web1: balancer: [1-9]\d* in progress", hasty.stderr), hasty.stderr
        assert not patient.done()
    ended = await patient
    assert ended.code == 0, ended.stderr
    assert (await cluster.rosterd(balancer, "ready", "--wait", "web1")).code == 0
    for name in ("balancer", "balancer2"):
        server = await server_of(cluster, name, "web1")
        assert server is not None
        assert (server.is_up, server.weight) == (True, USUAL_WEIGHT)


async def test_roll_runs_its_command_for_one_drained_node_after_the_other(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    """Each node serves again before the next one is drained; no request fails."""
    balancer, seen_states = cluster.node("balancer"), tmp_path / "states"
    admin = f"http://{balancer.address}:{cluster.ports.admin}/v1/status"
    command = ("--", sys.executable, "-c", NOTE_DRAINED, "{}", admin, str(seen_states))
    async with load_on(balancer, cluster):
        assert fine(await cluster.rosterd(balancer, "roll", "--dry-run", *command)) == "web1\nweb2\n"
        assert not seen_states.exists()
        ended = await cluster.rosterd(balancer, "roll", *command)
        assert (ended.code, ended.stderr.count("out of the traffic")) == (0, 2), ended.stderr
        assert seen_states.read_text().splitlines() == ["web1 1", "web2 1"]
        assert {*(await states(cluster, "web1")).values(), *(await states(cluster, "web2")).values()} == {""}


async def test_roll_stops_at_the_first_node_whose_command_fails(cluster: LocalCluster) -> None:
    """The node stays drained, the next one is not changed, and the message has the command to continue."""
    balancer = cluster.node("balancer")
    async with load_on(balancer, cluster):
        ended = await cluster.rosterd(balancer, "roll", "--", "sh", "-c", "exit 3")
        assert ended.code == 10
        assert "the command for web1 ended with code 3; it stays drained, until `rosterd ready web1`" in ended.stderr
        assert "0 of 2 nodes are done" in ended.stderr
        assert {*(await states(cluster, "web1")).values()} == {"drain"}
        assert {*(await states(cluster, "web2")).values()} == {""}
        ended = await cluster.rosterd(balancer, "roll", "--after", "web1", "--", "true")
        assert ended.code == 10
        assert "0 servers that answer would be left, and it needs 1" in ended.stderr


async def test_every_balancer_logs_the_commands_of_operators(cluster: LocalCluster) -> None:
    """The event has the command with its user, the agent through which it was sent, and the reason."""
    one, other = cluster.node("balancer"), cluster.node("balancer2")
    fine(await cluster.rosterd(one, "drain", "web1", "--reason", "new kernel\x1b[2J"))

    async def act() -> dict[str, str] | None:
        lines = fine(await cluster.rosterd(other, "events", "--acts", "--json")).splitlines()
        events = [json.loads(line) for line in lines]
        assert {event["event"] for event in events} <= ACTS
        return next((event for event in events if "kernel" in event.get("reason", "")), None)

    async def is_known() -> bool:
        return await act() is not None

    await ask_until(is_known, TIMEOUT_S, "the other balancer to log the drain")
    found = await act()
    assert found is not None
    assert (found["act"], found["reason"]) == ("drain web1", "new kernel\\u001b[2J")
    assert found["node"].startswith("balancer-")
    assert found["user"] == (os.environ.get("SUDO_USER") or pwd.getpwuid(os.getuid()).pw_name)
