"""`rosterd-node tag --verify` and `join --allow-no-service`, with a real agent, daemon and HAProxy."""

import json

import pytest

from testbed.balancer import Balancer
from testbed.web_server import WebServer
from tests.support.node_machine import KEY, node_machine

CHECK = {"path": "/check", "interval_s": 0.2}
SERVICES = [
    {"name": "nodes", "check": CHECK},
    {"name": "api", "hosts": ["api"], "match": {'"service.api"': "yes"}, "check": CHECK},
    # One response has no room for all of them, and `nodes` comes last.
    *({"name": f"more{number}", "hosts": [f"more{number}"], "check": CHECK} for number in range(9)),
]


@pytest.fixture
def machine(tmp_path):
    with node_machine(tmp_path / "web1") as made:
        yield made


@pytest.fixture(scope="module")
def balancer(tmp_path_factory):
    """A balancer with one other web node, which is not in `api`."""
    with Balancer(tmp_path_factory.mktemp("lb"), {"services": SERVICES}, encrypt_key=KEY) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


def test_wrong_port_goes_back_each_time_and_a_repair_passes(balancer, machine):
    machine.join(balancer, "--tag=zone=eu")
    before = machine.run("tag")
    refusal = machine.run("tag", "--verify", "port.nodes=1", "--delete=zone", code=1)
    assert "nodes no longer passes its health check on this machine" in refusal
    assert "on port 1: connection refused" in refusal
    assert "--allow-down nodes" in machine.join(balancer, "--verify", "--tag=port.nodes=1", code=1)
    assert machine.run("tag") == before
    assert machine.web.address in balancer.answering()

    assert "port.nodes=1\n" in machine.run("tag", "--verify", "--allow-down=nodes", "port.nodes=1")
    balancer.until(lambda: "nodes: " in machine.start("status").communicate()[0], "the failed check")
    other = WebServer.start(machine.web.address)
    try:
        machine.run("tag", "--verify", f"port.nodes={other.port}")
        machine.run("ready")
        with balancer.traffic(rate=20):
            machine.run("tag", "--verify", "--delete=port.nodes")
    finally:
        other.kill()
    machine.run("leave", "--force")


def test_service_keeps_its_last_server_unless_that_is_allowed(balancer, machine):
    machine.join(balancer, "--tag=service.api=yes")
    for change in ("service.api=yse", "weight.api=0"):
        assert "api loses its last server" in machine.run("tag", "--verify", change, code=1)
        assert balancer.answering(host="api") == {machine.web.address}
    machine.run("tag", "--verify", "weight.nodes=0")
    assert "service.api" not in machine.run("tag", "--verify", "--delete=service.api", "--allow-down=api")
    machine.run("leave", "--force")


def test_machine_may_join_before_its_service_exists(balancer, machine):
    assert "--allow-no-service" in machine.join(balancer, "--role=later", "--timeout=1", code=1)
    assert "no service takes web1 yet" in machine.join(balancer, "--role=later", "--allow-no-service")
    assert json.loads(machine.run("status", "--json", code=1))["tags"]["role"] == "later"
    machine.run("leave", "--force")

    machine.web.break_checks()
    assert "has left again" in machine.join(balancer, "--allow-no-service", "--timeout=1", code=1)
