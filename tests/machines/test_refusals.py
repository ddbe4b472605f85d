"""A command that cannot succeed prints the reason, and does not change the machine."""

import time

import pytest

from rosterd_node.member.join_token import Token, decode, encode
from tests.machines.cluster import Cluster, answers, until
from tests.machines.conftest import Served, serve
from tests.machines.machine import Machine
from tests.support.terminal import Terminal

KEY = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
JOIN = "rosterd-node join - --role backend --port 3000"


@pytest.fixture(scope="module")
def served(cluster: Cluster) -> Served:
    """A cluster of this file alone, since its tests add machines for good."""
    return serve(cluster)


@pytest.fixture(scope="module")
def new_node(served: Served) -> Machine:
    """A web node that has not joined."""
    return served.cluster.web_node("web3")


def state_of(machine: Machine) -> str:
    """Return the files and units that a join would change."""
    units = "rosterd rosterd-agent haproxy serf"
    return machine.run(
        "find /etc/rosterd* /var/lib/rosterd-node /etc/systemd -exec stat -c '%A %U %G %s %N' {} + | sort;"
        f"systemctl is-active {units}; systemctl is-enabled {units}"
    ).output


def refusal(machine: Machine, command: str, token: str) -> str:
    """Run a join that must be refused without a change; return its last line, which has the reason."""
    before = state_of(machine)
    done = machine.run(command, token)
    assert done.code == 1, done.output
    assert state_of(machine) == before
    return done.output.splitlines()[-1]


def test_join_that_cannot_succeed_does_not_change_the_machine(served: Served, new_node: Machine) -> None:
    good = served.line.rpartition(" ")[2]
    token = decode(good, time.time())
    expired = encode(Token(token.seeds, token.key, int(time.time()) - 60))
    nowhere = encode(Token((f"{new_node.address}0",), token.key, token.expires))
    foreign = encode(Token(token.seeds, KEY, token.expires))
    assert f"nothing answers at {new_node.address}:3001" in refusal(new_node, f"{JOIN[:-4]}3001", good)
    assert "damaged" in refusal(new_node, JOIN, good[:-9])
    assert "expired" in refusal(new_node, JOIN, expired)
    assert "no balancer answers" in refusal(new_node, JOIN, nowhere)
    assert "key of another cluster" in refusal(new_node, JOIN, foreign)
    assert "there is a node web1 already" in refusal(new_node, f"{JOIN} --name web1", good)
    assert "takes the role shop" in refusal(new_node, JOIN.replace("backend", "shop"), good)
    assert "every user of this machine" in refusal(new_node, JOIN.replace(" - ", f" {good} "), "")


def test_join_that_was_killed_is_repaired_by_the_next_one(served: Served, new_node: Machine) -> None:
    token = served.line.rpartition(" ")[2]
    assert new_node.run(f"timeout --signal=KILL 1 {JOIN}", token).code != 0
    assert new_node.succeed(JOIN, token).startswith("web3 is a member")
    until(lambda: answers(served.balancer) == {"web1", "web2", "web3"}, "answer of the third web node")
    new_node.succeed("rosterd-node leave")


@pytest.fixture(scope="module")
def second(served: Served) -> Machine:
    """A machine with the packages of a balancer that is not set up yet."""
    return served.cluster.balancer("lb2")


def test_dry_run_shows_each_file_and_changes_nothing(second: Machine) -> None:
    before = state_of(second)
    shown = second.succeed("rosterd init --dry-run --http-port 8080 --address eth0")
    files = [line.removesuffix(":") for line in shown.splitlines() if line.startswith("/")]
    assert files == [
        "/etc/rosterd/rosterd.toml",
        "/etc/systemd/system/haproxy.service.d/rosterd.conf",
        "/var/lib/rosterd-node/keyring",
        "/etc/rosterd-node/agent.env",
    ]
    assert 'http_bind = ":8080"' in shown
    assert f"NODE_ADDRESS={second.address}" in shown
    assert state_of(second) == before


def test_init_chooses_the_address_that_reaches_other_machines(second: Machine) -> None:
    """This is not the address of Docker's bridge. On a machine with only IPv6, HAProxy listens on IPv6."""
    bridge = "ip link add docker0 type bridge; ip addr add 172.17.0.1/16 dev docker0; ip link set docker0 up"
    ipv6 = "ip addr flush dev eth0; ip addr add fd00::5/64 dev eth0 nodad"
    try:
        second.succeed(f"{bridge}; ip addr add 45.33.1.5/24 dev eth0")
        assert f"NODE_ADDRESS={second.address}\n" in second.succeed("rosterd init --dry-run")
        second.succeed(f"ip addr del {second.address}/24 dev eth0; ip route add default dev eth0")
        assert "NODE_ADDRESS=45.33.1.5\n" in second.succeed("rosterd init --dry-run")
        second.succeed(f"ip link del docker0; {ipv6}; ip -6 route add default dev eth0")
        shown = second.succeed("rosterd init --dry-run")
        assert "NODE_ADDRESS=fd00::5\n" in shown
        assert 'http_bind = "[::]:80"' in shown
    finally:
        second.run(f"ip link del docker0; ip addr flush dev eth0; ip addr add {second.address}/24 dev eth0")


@pytest.mark.parametrize("moment", ["Port for clients", "are valid", "is a member"])
def test_ctrl_c_in_a_terminal_undoes_all_changes(moment: str, served: Served, second: Machine) -> None:
    """It comes during the questions, after them, or after the agent has joined."""
    second.succeed("umask 077; cat > /root/token", served.line.rpartition(" ")[2])
    before = state_of(second)
    command = second.inside("rosterd init --join @/root/token", "--net")
    with Terminal(command, columns=120, rows=40, environ={}) as terminal:
        terminal.until(lambda: "Port for clients [80]: " in terminal.output, "question")
        if moment != "Port for clients":
            terminal.press("8080\n\n\n")
        terminal.until(lambda: moment in terminal.output, moment)
        terminal.press("\x03")
        assert terminal.exit_code() == 12
        terminal.until(lambda: "the machine is as it was" in terminal.output, "last line")
    assert state_of(second) == before


def test_haproxy_that_serves_is_not_taken_over(served: Served, second: Machine) -> None:
    """The machine becomes the second balancer when its own HAProxy is stopped."""
    machine = second
    machine.succeed("printf 'listen own\\n bind :8080\\n' >> /etc/haproxy/haproxy.cfg; systemctl restart haproxy")
    command = f"rosterd init --join - <<< {served.line.rpartition(' ')[2]}"
    done = machine.run(command)
    assert (done.code, "HAProxy serves port 8080" in done.output) == (12, True), done.output
    machine.succeed("systemctl is-active haproxy; ! systemctl is-active rosterd-agent; systemctl stop haproxy")
    machine.succeed("systemd-run --unit=other python3 -m http.server 80")
    until(lambda: machine.run("curl -s localhost").code == 0, "other program")
    assert "port 80 is taken by python3" in machine.run(command).output
    machine.succeed("systemctl stop other")
    machine.succeed(command)
    until(lambda: answers(machine) == {"web1", "web2"}, "answers through the second balancer")
