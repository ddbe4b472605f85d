"""A balancer node under its real supervisord, with a web node: programs are restarted, and stopped in order."""

import json
import re
import signal
import socket
from typing import TYPE_CHECKING

import pytest

from demo.local.cluster import LocalCluster, Node
from demo.local.processes import processes_of, signal_process
from demo.traffic.client import NoAnswerError, get, get_object
from demo.waiting import ask_until
from tests.support.supervised_cluster import supervised_cluster

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

TIMEOUT_S = 60.0

PACKETS = 2000
"""Several times the lines that fit into a pipe."""
NO_ALIVE_MESSAGE = b"\x04\xc1"
"""The type of a gossip message without a body that can be decoded."""


@pytest.fixture
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[LocalCluster]:
    """A balancer with a web node that serves; all processes are killed at the end."""
    with supervised_cluster(tmp_path_factory.mktemp("c")) as made:
        made.add_balancer()
        made.add_web()
        await serves(made)
        yield made


async def serves(cluster: LocalCluster) -> None:
    """Wait until the balancer forwards a request and rosterd is ready."""
    balancer = cluster.node("balancer")

    async def answered() -> bool:
        try:
            page = await get(balancer.address, cluster.ports.http, "/", 1.0)
        except NoAnswerError:
            return False
        status = await get_object(balancer.address, cluster.ports.admin, "/v1/status", 1.0)
        return page.status == 200 and status.get("ready") is True

    await ask_until(answered, TIMEOUT_S, "the balancer to serve")


async def pid_of(cluster: LocalCluster, node: Node, program: str) -> int:
    """Return the pid of a program under supervisord; 0 if it does not run."""
    return int((await cluster.supervisorctl(node, "pid", program)).stdout.split()[-1])


async def test_each_program_is_restarted_after_a_crash(cluster: LocalCluster) -> None:
    """After a crash of HAProxy, rosterd, the agent or the log receiver, requests are answered again."""
    balancer = cluster.node("balancer")
    for program in ("rosterd", "serf", "syslog", "haproxy"):
        before = await pid_of(cluster, balancer, program)
        signal_process(before, signal.SIGKILL)

        async def restarted(program: str = program, before: int = before) -> bool:
            return await pid_of(cluster, balancer, program) not in {0, before}

        await ask_until(restarted, TIMEOUT_S, f"{program} to be restarted")
        await serves(cluster)


async def test_new_node_is_served_while_supervisord_is_stopped(cluster: LocalCluster) -> None:
    """A stopped supervisord reads no output; the agent fills its pipe, since it logs each invalid packet."""
    balancer = cluster.node("balancer")
    supervisord = json.loads((balancer.directory / "node.json").read_text())["session"]
    signal_process(supervisord, signal.SIGSTOP)
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            for _ in range(PACKETS):
                sender.sendto(NO_ALIVE_MESSAGE, (balancer.address, cluster.ports.gossip))
        new = cluster.add_web()

        async def answers() -> bool:
            page = await get(balancer.address, cluster.ports.http, "/", TIMEOUT_S)
            return bool(json.loads(page.body).get("ip") == new.address)

        await ask_until(answers, TIMEOUT_S, "the new node to answer")
    finally:
        signal_process(supervisord, signal.SIGCONT)
    await serves(cluster)


async def test_stop_ends_the_programs_in_order(cluster: LocalCluster) -> None:
    """The daemon ends before the agent leaves; HAProxy serves until then; its last log lines are received."""
    balancer = cluster.node("balancer")
    await cluster.stop(balancer)

    log = (balancer.logs / "supervisord.log").read_text()
    assert re.findall(r"stopped: (\w+)", log) == ["rosterd", "serf", "haproxy", "syslog"]
    assert "Proxy traffic stopped" in (balancer.logs / "access.log").read_text()


async def test_access_log_has_each_request_with_its_server(cluster: LocalCluster) -> None:
    """The balancer's own syslog receiver writes it."""
    balancer = cluster.node("balancer")
    access = balancer.logs / "access.log"
    await ask_until(lambda: '"GET / HTTP/1.1"' in access.read_text(), TIMEOUT_S, "a request in the log")

    expected = re.compile(r"\S+Z haproxy\[\d+\]: 127\.0\.0\.1:\d+ .* nodes/web1-\w+ .* 200 .*")
    assert any(expected.fullmatch(line) for line in access.read_text().splitlines())


async def test_stop_ends_the_processes_of_a_killed_supervisord(cluster: LocalCluster) -> None:
    """They are found by their session."""
    web = cluster.node("web1")
    session = json.loads((web.directory / "node.json").read_text())["session"]
    signal_process(session, signal.SIGKILL)
    await ask_until(lambda: session not in processes_of(session, web.directory), TIMEOUT_S, "supervisord to die")

    assert cluster.is_running(web)
    assert await cluster.stop(web) < 5.0
    assert not cluster.is_running(web)
