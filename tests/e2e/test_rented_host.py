"""What an ordinary rented host brings: IPv6, a firewall that is reloaded, a VPN, and Docker's default log."""

import json

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.polling import until
from tests.e2e.readme import add_host, until_served, write_project

pytestmark = needs_lab

EDGE_V6, CLIENT_V6, EDGE_IN_VPN = "fd66::10", "fd66::1", "10.8.0.1"


@pytest.fixture(scope="module")
def edge(shared_lab: Lab) -> Host:
    """A host with both families that serves `shop`."""
    host, stranger = add_host(shared_lab, "edge"), shared_lab.stranger
    interface = json.loads(stranger.run(f"ip -json route get {host.address}"))[0]["dev"]
    stranger.run(f"ip address add {CLIENT_V6}/64 dev {interface} nodad")
    host.run(f"ip address add {EDGE_V6}/64 dev eth0 nodad; cd shop; rosterctl setup; rosterctl deploy")
    until_served(shared_lab, host, 1)
    return host


def until_status(edge: Host, word: str | None) -> None:
    """Wait until a host's problem has this word, or with None until there is no problem."""

    def problems() -> str:
        status = json.loads(edge.run("curl -s --noproxy '*' http://127.0.0.1:9780/v1/status"))
        return " ".join(row["reason"] for row in status["host_problems"])

    until(lambda: word in problems() if word else not problems(), f"the problem {word}", details=problems, every_s=0.5)


def log_options(host: Host, part: str) -> dict[str, str]:
    return json.loads(host.docker("inspect", f"rosterd-{part}"))[0]["HostConfig"]["LogConfig"]["Config"]


def test_both_families_are_served_and_logged(lab: Lab, edge: Host) -> None:
    for address, client in ((EDGE_V6, CLIENT_V6), (edge.address, lab.stranger.address)):
        assert lab.stranger.get(address).status == 200
        until(lambda each=client: f'"{each}"' in edge.docker("logs", "rosterd-balancer"), f"{client} in the log")


@pytest.mark.parametrize("part", ["agent", "registrar", "balancer"])
def test_container_has_a_bounded_log_and_gains_no_privileges(edge: Host, part: str) -> None:
    assert "max-size" in log_options(edge, part)
    assert "NoNewPrivs:\t1" in edge.docker("exec", f"rosterd-{part}", "cat", "/proc/1/status")


@pytest.mark.release
def test_join_names_a_balancer_that_comes_through_a_vpn(lab: Lab, edge: Host) -> None:
    far = add_host(lab, "far")
    (far.folder / "etc" / "daemon.json").write_text('{"log-opts": {"max-size": "3m"}}')
    far.restart_engine()
    far.run(f"ip route add {EDGE_IN_VPN} via {edge.address}")
    edge.run(f"ip address add {EDGE_IN_VPN} dev eth0; ip route add {far.address} dev eth0 src {EDGE_IN_VPN}")
    join = f"TMPDIR=$PWD rosterctl join {edge.run('rosterctl token')}"

    refused = far.attempt(join)
    assert (refused.returncode, f"--address {EDGE_IN_VPN}" in refused.stderr) == (1, True), refused.stderr
    assert "host.balancer_refused" in far.run("cat rosterd-host.*")
    assert far.docker("ps", "--all", "--quiet") == ""

    edge.run(f"ip route delete {far.address}")
    far.run(join)
    assert log_options(far, "agent") == {"max-size": "3m"}

    far.run("{ echo flush ruleset; nft list ruleset; } >saved.nft; nft -f saved.nft")
    assert "DOCKER-USER" in far.run("rosterctl firewall"), "iptables cannot read the rule now, but it is there"
    far.run("rosterctl leave")
    assert "ct mark" not in far.run("nft list ruleset")


@pytest.mark.release
def test_reloaded_firewall_is_repaired_or_reported(lab: Lab, edge: Host) -> None:
    until_status(edge, None)
    edge.run("{ echo flush ruleset; nft list ruleset; } >saved.nft")
    write_project(edge, "blog", {"app": {"image": "my-app", "labels": ["rosterd.hosts=blog"]}})
    edge.run("cd blog; docker compose up -d")
    until_served(lab, edge, 1, "blog")
    rules = edge.run("nft list table ip rosterd")

    edge.run("nft -f saved.nft")
    until(lambda: edge.run("nft list table ip rosterd") == rules, "the newer rules", every_s=0.5)
    until_served(lab, edge, 1, "blog")
    until_status(edge, "br-")

    edge.run("nft flush ruleset")
    until_status(edge, "flush")
    edge.run("iptables -N DOCKER")  # a restart of Docker before version 28 sets no policy
    until_status(edge, "FORWARD DROP")
    edge.run("iptables -X DOCKER; iptables -P FORWARD DROP")
    until_status(edge, "own rules")
    edge.restart_engine()
    edge.run("rosterctl up")
    until_served(lab, edge, 1)
    until_status(edge, None)
