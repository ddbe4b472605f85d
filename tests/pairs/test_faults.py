"""Faults of applications and of the daemon that need a story of their own."""

import signal

from rosterd.model.running import WAIT_SERVER
from tests.pairs.cluster import LOST, Cluster


def servers(cluster):
    return [each for each in cluster.balancer.running().backends["nodes"].values() if each.name != WAIT_SERVER]


def test_only_a_server_that_is_worse_than_its_peers_is_ejected(tmp_path):
    """First a URL gives 500 everywhere; then one server closes the connection on every POST."""
    with Cluster.running(tmp_path, error_limit=0.2) as cluster:
        with cluster.background_traffic() as good:
            cluster.until(lambda: cluster.send(10, path="/broken", clients=1) and good.total() > 150, "both clients")
        assert cluster.daemon.events("server.ejected") == []
        cluster.balancer.restart_daemon()  # for a new window
        cluster.balancer.wait_ready()
        sick = cluster.nodes[0]
        sick.fault = "close"
        cluster.until(lambda: cluster.send(100, "POST") and cluster.rows()[sick.label]["running_weight"] == 1, "it")
        assert cluster.send(1000, "POST")[LOST] <= 10
        assert {event["server"] for event in cluster.daemon.events("server.ejected")} == {sick.name}


def test_haproxy_recovers_alone_when_the_daemon_stopped_in_panic_mode(tmp_path):
    with Cluster.running(tmp_path, panic_ratio=0.5) as cluster:
        for node in cluster.nodes:
            node.passes_checks = False
        cluster.until(lambda: set(cluster.reasons().values()) == {"panic_mode"}, "panic mode")
        checked = cluster.daemon.command("status", "--check")
        assert (checked.returncode, "WARNING" in checked.stdout) == (1, True), checked.stdout

        assert cluster.daemon.end() == 0
        for node in cluster.nodes:
            cluster.run(node.stop())
        cluster.until(lambda: cluster.send(10) and not any(each.up for each in servers(cluster)), "no server up")
        for node in cluster.nodes:
            node.passes_checks = True
            cluster.run(node.start())
        cluster.until(lambda: all(each.up for each in servers(cluster)), "all servers up")
        assert cluster.send(100).keys() == {node.label for node in cluster.nodes}


def test_server_on_standby_with_weight_0_is_not_taken_for_a_drained_one(tmp_path):
    with Cluster.running(tmp_path, prefer="zone", balance="leastconn") as cluster:
        *local, remote = cluster.nodes
        cluster.until(lambda: cluster.rows()[remote.label]["running_weight"] == 0, "standby")
        cluster.balancer.wait_converged()
        status = cluster.daemon.status()
        assert status["services"][0]["serving"] == len(cluster.nodes)
        assert cluster.daemon.command("status", "--check").returncode == 0
        assert cluster.daemon.command("plan").stdout == "nothing\n"
        line = next(line for line in cluster.daemon.command("status").stdout.splitlines() if remote.name in line)
        assert "0" in line.split()
        assert "100" not in line.split()

        for state, shown in ("maint", "maint"), ("ready", None):
            cluster.haproxy.ask(f"set server nodes/{remote.name} state {state}")
            cluster.until(lambda shown=shown: cluster.rows()[remote.label]["manual_state"] == shown, "the manual state")
            cluster.balancer.wait_converged()

        for node in local:
            cluster.run(node.stop())
        cluster.until(lambda: cluster.send(20).keys() == {remote.label}, "the other zone to take over")
        for node in local:
            cluster.run(node.start())
        cluster.until(lambda: cluster.rows()[remote.label]["running_weight"] == 0, "standby again")

        assert cluster.daemon.end() == 0
        assert cluster.balancer.running_server(remote.name).weight == 1


def test_haproxy_falls_back_to_another_zone_after_the_daemon_was_killed(tmp_path):
    with Cluster.running(tmp_path, prefer="zone", balance="random") as cluster:
        *local, remote = cluster.nodes
        cluster.until(lambda: cluster.rows()[remote.label]["running_weight"] == 1, "standby")
        cluster.daemon.end(signal.SIGKILL)
        for node in local:
            cluster.run(node.stop())
        cluster.until(lambda: cluster.send(20).keys() == {remote.label}, "the other zone to take over")
