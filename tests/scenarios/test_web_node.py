"""A web node under its real supervisord: programs are restarted, and the node stops in order."""

import asyncio
import json
import signal
from typing import TYPE_CHECKING

import pytest

from demo.local.cluster import Kind, LocalCluster, Node
from demo.local.processes import signal_process
from demo.traffic.client import NoAnswerError, get
from demo.waiting import ask_until
from tests.support.supervised_cluster import supervised_cluster

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

TIMEOUT_S = 60.0


@pytest.fixture
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[LocalCluster]:
    """A cluster without nodes; all processes are killed at the end."""
    with supervised_cluster(tmp_path_factory.mktemp("c")) as made:
        yield made


async def members(cluster: LocalCluster, seen_by: Node) -> dict[str, str]:
    """Return the status of each node's newest incarnation, as another node's agent has it; empty if it has none."""
    ended = await cluster.serf(seen_by, "members", "-format=json")
    if ended.code:
        return {}
    return {member["tags"]["node"]: member["status"] for member in json.loads(ended.stdout)["members"]}


async def wait_for_members(cluster: LocalCluster, seen_by: Node, expected: dict[str, str]) -> None:
    """Wait until an agent has exactly these members."""

    async def as_expected() -> bool:
        return await members(cluster, seen_by) == expected

    await ask_until(as_expected, TIMEOUT_S, f"{seen_by.name} to see {expected}")


async def answers(cluster: LocalCluster, node: Node) -> None:
    """Wait until the node's app answers."""

    async def answered() -> bool:
        try:
            return (await get(node.address, cluster.ports.service, "/", 1.0)).status == 200
        except NoAnswerError:
            return False

    await ask_until(answered, TIMEOUT_S, f"{node.name} to answer")


async def pid_of(cluster: LocalCluster, node: Node, program: str) -> int:
    """Return the pid of a program under supervisord; 0 if it does not run."""
    return int((await cluster.supervisorctl(node, "pid", program)).stdout.split()[-1])


@pytest.mark.parametrize("program", ["app", "serf"])
async def test_killed_program_is_restarted(cluster: LocalCluster, program: str) -> None:
    """The node's other program is not restarted."""
    node = cluster.add_web()
    await wait_for_members(cluster, node, {"web1": "alive"})
    await answers(cluster, node)
    before = {name: await pid_of(cluster, node, name) for name in ("app", "serf")}
    signal_process(before[program], signal.SIGKILL)
    after = before
    async with asyncio.timeout(TIMEOUT_S):
        while after[program] in {0, before[program]}:
            after = {name: await pid_of(cluster, node, name) for name in ("app", "serf")}

    await answers(cluster, node)
    await wait_for_members(cluster, node, {"web1": "alive"})
    other = "serf" if program == "app" else "app"
    assert after[other] == before[other]


async def test_stop_leaves_the_cluster_before_the_app_finishes_its_requests(cluster: LocalCluster) -> None:
    """The app answers until its last request has finished."""
    leaver, witness = cluster.register(Kind.WEB), cluster.register(Kind.WEB)
    cluster.start(leaver)
    cluster.start(witness)
    await wait_for_members(cluster, witness, {"web1": "alive", "web2": "alive"})
    # Serf loses a leave that is requested while it still tries to join: other agents see `failed` then.
    log = leaver.logs / "serf.log"
    await ask_until(lambda: "Join completed" in log.read_text(), TIMEOUT_S, "web1 to have joined")
    await answers(cluster, leaver)
    await _slow_down(cluster, leaver, 5000)
    slow = asyncio.create_task(get(leaver.address, cluster.ports.service, "/", TIMEOUT_S))
    await asyncio.sleep(0.1)

    stop = asyncio.create_task(cluster.stop(leaver))
    assert await _departure(cluster, witness) in {"leaving", "left"}
    # The app still accepts connections while its node leaves; otherwise this raises an error.
    _, writer = await asyncio.open_connection(leaver.address, cluster.ports.service)
    writer.close()
    await wait_for_members(cluster, witness, {"web1": "left", "web2": "alive"})
    answer = await slow
    assert not stop.done()
    await stop

    assert (answer.status, json.loads(answer.body)["tag"]) == (200, "web1")
    assert not cluster.is_running(leaver)


async def _departure(cluster: LocalCluster, witness: Node) -> str:
    """Return the first status of web1 that is not `alive`; `leaving` may be too short to be seen."""
    status = "alive"

    async def departs() -> bool:
        nonlocal status
        status = (await members(cluster, witness)).get("web1", "alive")
        return status != "alive"

    await ask_until(departs, TIMEOUT_S, "web1 to depart")
    return status


async def _slow_down(cluster: LocalCluster, node: Node, delay_ms: int) -> None:
    body = json.dumps({"delay": delay_ms}).encode()
    reader, writer = await asyncio.open_connection(node.address, cluster.ports.service)
    writer.write(
        b"POST /delay HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n" % len(body)
        + body
    )
    assert b"200 OK" in await reader.readline()
    writer.close()


async def test_nodes_that_start_at_once_become_one_cluster(cluster: LocalCluster) -> None:
    """There is no seed and no order of starts."""
    nodes = [cluster.register(Kind.WEB) for _ in range(4)]
    for node in reversed(nodes):
        cluster.start(node)
    for node in nodes:
        await wait_for_members(cluster, node, {node.name: "alive" for node in nodes})


async def test_restarted_node_has_the_tags_that_were_set_at_run_time(cluster: LocalCluster) -> None:
    """The node was killed, and is another member after its restart."""
    node, witness = cluster.add_web(), cluster.add_web()
    await wait_for_members(cluster, witness, {"web1": "alive", "web2": "alive"})
    await cluster.set_tags(node, {"state": "drain"})

    async def first_incarnation_drains() -> bool:
        return await _states(cluster, witness) == ["drain"]

    await ask_until(first_incarnation_drains, TIMEOUT_S, "gossip to spread the tag, which a killed agent cannot do")
    cluster.kill(node)
    assert not cluster.is_running(node)

    cluster.start(node)
    await answers(cluster, node)

    async def both_incarnations_drain() -> bool:
        return await _states(cluster, witness) == ["drain", "drain"]

    await ask_until(both_incarnations_drain, TIMEOUT_S, "the second incarnation of web1 to drain too")


async def _states(cluster: LocalCluster, seen_by: Node) -> list[str]:
    """Return the tag `state` of every incarnation of web1."""
    ended = await cluster.serf(seen_by, "members", "-format=json", "-tag", "node=web1")
    return [member["tags"].get("state", "") for member in json.loads(ended.stdout)["members"]]
