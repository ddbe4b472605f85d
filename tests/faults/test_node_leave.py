"""`rosterd-node` releases a node only when every balancer knows that it is idle."""

import http.client
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rosterd_node.member.membership import SETTINGS
from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent
from tests.support.node_machine import KEY, NodeMachine, node_machine


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    with Balancer(tmp_path, {"proxy": {"hard_stop_after_s": 60}}, encrypt_key=KEY) as made:
        made.start()
        yield made


@pytest.fixture
def machine(balancer: Balancer, tmp_path: Path) -> Iterator[NodeMachine]:
    """The only web node. Its settings have no version, as earlier releases wrote them."""
    with node_machine(tmp_path / "web1") as made:
        made.join(balancer)
        settings = made.path(SETTINGS)
        settings.write_text(settings.read_text(encoding="utf-8").partition("\n")[2], encoding="utf-8")
        assert "nothing was changed" in made.join(balancer)
        yield made


def post(balancer: Balancer, path: str) -> int:
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=60)
    try:
        connection.request("POST", path)
        return connection.getresponse().status
    finally:
        connection.close()


@pytest.mark.parametrize(
    "has_peer", [pytest.param(True, marks=pytest.mark.release), False], ids=["with a peer", "last server"]
)
def test_leave_waits_for_a_long_post_across_a_reload(
    balancer: Balancer, machine: NodeMachine, *, has_peer: bool
) -> None:
    with ThreadPoolExecutor(1) as pool:
        response = pool.submit(post, balancer, "/wait/20")
        balancer.until(lambda: "1 in progress" in machine.run("status"), "the request on the node")
        if has_peer:
            balancer.wait_served(balancer.add_web())
        worker = balancer.known_worker
        balancer.write_settings({"proxy": {"hard_stop_after_s": 61}})
        balancer.wait_other_worker(worker)
        assert "1 in progress" in machine.run("leave")
        machine.web.kill()
        assert response.result() == 200


def test_balancer_whose_agent_was_killed_is_named(balancer: Balancer, machine: NodeMachine, tmp_path: Path) -> None:
    balancer.wait_served(balancer.add_web())
    seeds = (balancer.agent.gossip,)
    with SerfAgent(free_address(), tmp_path / "lb2", "lb2", {"role": "balancer"}, seeds, encrypt_key=KEY) as lost:
        balancer.until(lambda: "lb2: unknown" in machine.start("status").communicate()[0], "the second balancer")
        lost.kill()
    balancer.until(lambda: "has failed" in machine.run("status", code=1), "the failure of its agent")
    assert "--skip-balancer lb2" in machine.run("drain", "--wait", "3", code=1)
    assert "has not left" in machine.run("leave", "--timeout=3", code=1)
    machine.run("leave", "--skip-balancer=lb2")
    assert not machine.path(SETTINGS).exists()


def test_join_waits_for_slow_start(balancer: Balancer, machine: NodeMachine) -> None:
    balancer.wait_served(balancer.add_web())
    machine.run("leave")
    mark = balancer.daemon.mark()
    balancer.write_settings({"services": [{"name": "nodes", "slow_start_s": 15}]})
    balancer.daemon.wait_event("config.candidate_loaded", mark)
    output = machine.join(balancer, "--timeout=8")
    assert ("slow start" in output, "web1 gets requests" in output) == (True, True), output


def test_ready_undoes_a_leave_of_the_last_node_that_failed_or_was_killed(
    balancer: Balancer, machine: NodeMachine
) -> None:
    assert balancer.daemon.end() == 0
    assert "has not left" in machine.run("leave", "--timeout=1", code=1)
    assert "state=drain" in machine.run("tag")
    leaving = machine.start("leave")
    assert "unknown" in leaving.stdout.readline()
    leaving.kill()
    leaving.communicate()
    assert "state=maint" in machine.run("tag")
    balancer.daemon.start()
    machine.run("ready")
    assert balancer.get()[0] == 200

    machine.run("tag", "state=maint")
    assert balancer.daemon.end() == 0
    machine.run("leave", "--timeout=1", code=1)
    assert "an operator has set state=maint" in machine.run("ready", code=1)
