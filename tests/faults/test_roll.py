"""`rosterd roll` over ten nodes behind two balancers under load. Each test prints the command's report."""

import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest

from compose.commands import CommandResult
from demo.local.cluster import LocalCluster
from demo.local.commands import rosterd_command, run
from demo.traffic.haproxy_view import HAProxyUnreadableError, read_servers
from demo.traffic.load import LoadPlan, failures
from demo.waiting import ask_until
from testbed.load import PATIENT_S, load_in_a_task
from tests.support.supervised_cluster import supervised_cluster

pytestmark = pytest.mark.release  # test_drain_and_roll.py and tests/scenarios/test_drain.py roll fewer nodes

NODES = 10
WITHIN_S = 180.0
ROLL_WITHIN_S = 400.0


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """Two balancers and ten web nodes."""
    with supervised_cluster(tmp_path_factory.mktemp("c")) as made:
        for name in ("balancer", "balancer2"):
            made.add_balancer(name)
        for _ in range(NODES):
            made.add_web()
        yield made


@asynccontextmanager
async def clients(cluster: LocalCluster) -> AsyncIterator[None]:
    """Send requests when all nodes are up, print their number, and fail if a request failed."""
    balancers = [cluster.node(name) for name in ("balancer", "balancer2")]

    async def all_are_up() -> bool:
        try:
            found = [await read_servers(balancer.runtime_socket) for balancer in balancers]
        except HAProxyUnreadableError:
            return False
        return all(sum(server.is_up for server in servers) == NODES for servers in found)

    await ask_until(all_are_up, WITHIN_S, "all nodes")
    async with load_in_a_task(LoadPlan(balancers[0].address, cluster.ports.http, timeout_s=PATIENT_S)) as load:
        await ask_until(lambda: len(load.samples) > 20, WITHIN_S, "requests")
        yield
    failed = failures(load.samples, 0.0, float("inf"))
    sys.stdout.write(f"{len(load.samples)} requests, failed: {failed or 0}\n")
    assert failed == ()


async def roll(cluster: LocalCluster, *arguments: str) -> CommandResult:
    """Run the command, and print its report."""
    environ = cluster.node_environment(cluster.node("balancer"))
    done = await run(rosterd_command("roll", "--watch=0", *arguments), environ, ROLL_WITHIN_S)
    sys.stdout.write(done.stderr)
    return done


async def test_roll_over_ten_nodes_fails_no_request(cluster: LocalCluster) -> None:
    async with clients(cluster):
        done = await roll(cluster, "--", "true")
    assert done.code == 0
    assert done.stderr.count("back after") == NODES


async def test_roll_stops_at_a_failed_node_and_continues_after_it(cluster: LocalCluster) -> None:
    async with clients(cluster):
        stopped = await roll(cluster, "--at-most", "2", "--", "sh", "-c", "test {} != web4")
        assert stopped.code == 10
        assert "it stays drained, until `rosterd ready web4`" in stopped.stderr
        assert (await cluster.rosterd(cluster.node("balancer"), "ready", "web4")).code == 0
        assert (await roll(cluster, "--at-most", "2", "--after", "web4", "--", "true")).code == 0
