"""The names of `rosterd-node join` with real agents, where two machines want one name. tests/machines has the boots."""

import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd_node.member.membership import SETTINGS
from testbed.balancer import Balancer
from testbed.polling import until
from tests.support.node_machine import KEY, NodeMachine, node_machine


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    with Balancer(tmp_path, {}, encrypt_key=KEY) as made:
        made.start()
        yield made


@pytest.fixture
def first(balancer: Balancer, tmp_path: Path) -> Iterator[NodeMachine]:
    """The machine that has the name web1."""
    with node_machine(tmp_path / "first") as made:
        made.join(balancer)
        assert address_of_web1(balancer) == made.web.address
        yield made


@pytest.fixture
def second(tmp_path: Path) -> Iterator[NodeMachine]:
    with node_machine(tmp_path / "second") as made:
        yield made


def address_of_web1(balancer: Balancer) -> str:
    return str(balancer.running_server("web1", "nodes").address)


def crash(machine: NodeMachine, balancer: Balancer) -> None:
    os.kill(int((machine.directory / "pid").read_text()), signal.SIGKILL)
    until(lambda: balancer.daemon.member("web1")["status"] == "failed", "the failure", 60, every_s=0.5)


def test_local_maintenance_outlasts_a_restart_of_the_agent(balancer: Balancer, first: NodeMachine) -> None:
    other = balancer.add_web()
    balancer.wait_served(other)
    assert balancer.daemon.command("maint", "--local", "web1").returncode == 0
    with balancer.traffic(rate=10):
        first.systemctl("stop")
        until(lambda: balancer.daemon.member("web1")["status"] == "left", "the leave")
        first.systemctl("start")
        until(lambda: balancer.daemon.member("web1")["status"] == "alive", "the return")
        balancer.wait_converged()
        assert balancer.answering() == {other.address}
    assert "rosterd-node leave" in first.join(balancer, "--random-suffix", code=1)


def test_machine_whose_name_was_taken_meanwhile_serves_with_a_suffix(
    balancer: Balancer, first: NodeMachine, second: NodeMachine
) -> None:
    first.systemctl("stop")
    second.join(balancer, "--exact-name")
    with balancer.traffic(rate=10):
        first.systemctl("start")
        until(lambda: first.systemctl("is-active") != 0, "the end of the agent that lost", 60, every_s=0.5)
        first.systemctl("start")  # as systemd does
        until(lambda: first.web.address in balancer.answering(), "requests to both", 60, every_s=0.5)
    status = json.loads(first.start("status", "--json").communicate()[0])
    assert status["name"].startswith("web1-")
    assert "another machine" in status["name_note"]
    assert f"alive member at {second.web.address}" in first.join(balancer, "--exact-name", code=1)
    assert address_of_web1(balancer) == second.web.address

    second.run("leave", "--force")
    first.join(balancer, "--exact-name")
    assert address_of_web1(balancer) == first.web.address


def test_name_of_a_failed_machine_is_not_taken(balancer: Balancer, first: NodeMachine, second: NodeMachine) -> None:
    crash(first, balancer)
    assert f"failed member at {first.web.address}" in second.join(balancer, "--exact-name", code=1)
    assert not second.path(SETTINGS).exists()
    assert f"failed member at {first.web.address}" in second.join(balancer)
    assert second.web.address in balancer.answering()
    assert address_of_web1(balancer) == first.web.address
    second.run("leave", "--force")
    first.join(balancer, "--exact-name")
    assert address_of_web1(balancer) == first.web.address


def test_member_gets_a_suffix_again_if_an_old_line_has_its_name(balancer: Balancer, second: NodeMachine) -> None:
    old_line = f"    server web1 {second.web.address}:1 disabled"
    balancer.edit_template(f'{{% extends "rosterd:shipped" %}}{{% block backend %}}\n{old_line}\n{{% endblock %}}')
    balancer.until(lambda: "web1" in balancer.running_names(), "the old line")
    assert "has a server web1" in second.join(balancer)
    assert second.web.address in balancer.answering()
    settings = second.path(SETTINGS).read_text()
    assert "rename" in second.join(balancer, "--exact-name", "--timeout=2", code=1)
    assert second.path(SETTINGS).read_text() == settings
    until(lambda: second.web.address in balancer.answering(), "requests", 60, every_s=0.5)


def test_forget_frees_the_name_of_a_failed_machine(balancer: Balancer, first: NodeMachine, second: NodeMachine) -> None:
    crash(first, balancer)
    assert balancer.daemon.command("forget", "web1").returncode == 0
    second.join(balancer, "--exact-name")
    assert address_of_web1(balancer) == second.web.address
