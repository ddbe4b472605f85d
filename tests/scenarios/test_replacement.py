"""What a replacement of the balancer's container promises, with processes in place of the containers."""

import asyncio
import json
import os
import socket
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from http.client import HTTPConnection

import pytest

from rosterd.cli.cluster import Cluster, agent_of
from rosterd.members.validation import parse_member
from rosterd.releases import deploy_query
from rosterd.releases.switch import Switch, identity_of
from rosterd_node.outgoing import find_outgoing
from testbed.balancer import Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.loopback import free_port
from testbed.polling import until
from tests.support import deploying
from tests.support.old_container import PATH, OldContainer

cluster = deploying.cluster

IN_USE = 10


def test_status_and_drains_follow_the_old_container_from_its_pause_to_its_end(tmp_path):
    with Balancer(tmp_path) as balancer:
        daemon, old = balancer.daemon, OldContainer(tmp_path)
        daemon.environ = {"NODE_STATE": str(tmp_path)}
        balancer.agent.start()
        busy, *others = (balancer.add_web(name=name) for name in ("busy", "idle", "stays"))
        client = HTTPConnection(old.haproxy.address, old.haproxy.port, timeout=30)
        with old.running(f"server busy {busy.address}:{busy.server.port}"), closing(client):
            client.request("GET", "/hold")
            old.step("pause")
            assert "./replace" in daemon.command("status").stderr

            daemon.start()
            balancer.start_haproxy()
            balancer.wait_served(busy, *others)
            check = daemon.command("status", "--check")
            assert (check.returncode, "./replace" in check.stdout) == (1, True)
            assert daemon.command("drain", "--local", "--wait=0.5", "idle").returncode == IN_USE

            old.step("retire")
            balancer.until(lambda: daemon.status()["severity"] == "ok", "a good status")
            assert daemon.command("drain", "--local", "--wait=30", "idle").returncode == 0
            drain = daemon.command("drain", "--local", "--wait=0.5", "busy")
            assert (drain.returncode, "1 in progress" in drain.stderr) == (IN_USE, True)

            assert daemon.command("drain", "--local", "--wait=0.5", "--close-connections", "busy").returncode == 0
            balancer.until(lambda: not find_outgoing(tmp_path), "the old container's end")


def test_uncounted_requests_fail_a_drain_while_a_roll_and_a_deploy_warn(cluster):
    (balancer,), site = cluster()
    daemon, old = balancer.daemon, OldContainer(balancer.directory)
    client = HTTPConnection(old.haproxy.address, old.haproxy.port, timeout=30)
    with old.running("timeout tarpit 5m", "http-request tarpit"), closing(client):
        client.request("GET", "/")
        old.step("retire")
        old.haproxy.master_socket.unlink()
        (retired,) = find_outgoing(balancer.directory)

        options = (f"--settings={daemon.settings_file}", "--match=role=shop", "--watch=0")
        roll = daemon.command("roll", *options, "--", "true")
        assert (roll.returncode, retired.container in roll.stderr) == (0, True), roll.stderr

        deploy = deploying.Run(site, "2", options=("--watch=0",))
        assert deploy.finish() == 0
        assert deploy.messages.count(retired.container) == 1
        assert "not all are drained" not in deploy.messages

        drain = daemon.command("drain", "--wait=2", deploy.started[0].name)
        assert (drain.returncode, retired.container in drain.stderr) == (IN_USE, True)


def test_deploy_awaits_a_write_in_the_retired_container(cluster):
    (balancer,), site = cluster(replicas=1)
    (node,), old = site.containers.values(), OldContainer(balancer.directory)
    serf = Cluster(agent_of(balancer.daemon.settings_file), print)
    (record,) = (each for each in asyncio.run(serf.members()) if each.name == node.name.encode())
    switch = Switch("0a1b2c3d", "shop/app", "4e5f6a7b", "ann", old=frozenset({identity_of(parse_member(record))}))

    def tell(**changes):
        payload = deploy_query.payload_of(replace(switch, **changes))
        (response,) = asyncio.run(serf.ask(deploy_query.QUERY, payload, asyncio.run(serf.balancers()))).values()
        return deploy_query.answer_in(response)

    balancer.until(lambda: tell().old_up, "the deploy to begin")
    app, client = socket.create_server((node.address, 0)), HTTPConnection(old.haproxy.address, old.haproxy.port)
    app.settimeout(30)
    line = f"server {node.name} {node.address}:{app.getsockname()[1]}"
    with app, old.running(line, backend="shop"), closing(client):
        client.request("POST", "/")
        with app.accept()[0]:
            old.step("retire")
            assert [tell(awaits_requests=True).awaited for _ in range(2)] == [1, 1]
        balancer.until(lambda: tell(awaits_requests=True).awaited == 0, "the end of the write")


def test_sockets_in_a_shared_folder_work_again_after_an_undo(tmp_path):
    old, stats, front = OldContainer(tmp_path), tmp_path / "admin.sock", tmp_path / "front.sock"
    lines = ("frontend local", f"bind {front}", "http-request return status 200", "global", f"stats socket {stats}")
    new = HAProxyProcess(tmp_path, prefix=("sh", "-c", f'exec "$@" -x {tmp_path}/handover.sock', "sh"))
    new.config.write_text(new.text("new", *lines))
    with old.running(*lines):
        old.step("pause")
        old.step("offer")
        try:
            new.start()
            assert "rosterd:new" in new.ask("show info", stats)
        finally:
            new.stop()
        old.step("resume")

        assert "rosterd:old" in old.haproxy.ask("show info", stats)
        assert " 200 " in old.haproxy.ask("GET / HTTP/1.0\n", front)
        assert not find_outgoing(tmp_path)
        assert not list(tmp_path.rglob("*.kept"))


def test_stick_table_is_carried_over_only_with_peers(tmp_path):
    old = OldContainer(tmp_path)
    table = "stick-table type ip size 10 expire 1h store gpc0"
    peers = ("global", "localpeer lb", "peers own", f"peer lb {old.haproxy.address}:{free_port(old.haproxy.address)}")
    lines = (*peers, "backend plain", table, "backend shared", f"{table} peers own")
    new = HAProxyProcess(tmp_path, prefix=("sh", "-c", f'exec "$@" -x {tmp_path}/handover.sock', "sh"))
    new.config.write_text(new.text("new", *lines))

    def has_entry(haproxy, name):
        return "gpc0=7" in haproxy.ask(f"show table {name}")

    with old.running(*lines):
        for name in ("plain", "shared"):
            old.haproxy.ask(f"set table {name} key 192.0.2.1 data.gpc0 7")
            assert has_entry(old.haproxy, name)
        # HAProxy 2.6 sends nothing in its first seconds, while it still waits for entries itself.
        until(lambda: "resync_timeout=<PAST>" in old.haproxy.ask("show peers"), "the end of the old HAProxy's resync")
        old.step("pause")
        old.step("offer")
        try:
            new.start()
            assert not has_entry(new, "shared"), "the old HAProxy sends its entries only when it retires"
            old.step("retire")
            until(lambda: has_entry(new, "shared"), "the entry of the table with peers")
            assert not has_entry(new, "plain")
        finally:
            new.stop()


@pytest.mark.parametrize(
    ("status", "networks", "exit_code", "said"),
    [
        pytest.param("alive", "10.0.1.0/24", 0, "", id="one member stays"),
        pytest.param("alive", "10.9.0.0/16", 1, "policy.networks", id="none stays"),
        pytest.param("alive", "no network", 1, "cannot render", id="invalid"),
        pytest.param("failed", "10.9.0.0/16", 0, "warning", id="no members"),
    ],
)
def test_new_container_must_leave_each_service_a_member(tmp_path, status, networks, exit_code, said):
    daemon = Balancer(tmp_path, {"policy": {"networks": ["10.0.0.0/16"]}}).daemon
    common = {"status": status, "role": "backend", "tags": {"role": "backend"}}
    members = json.dumps({"members": [{"name": f"web{n}", "address": f"10.0.{n}.1", **common} for n in (1, 2)]})
    old_config = daemon.command("render", "--members", "-", stdin=members).stdout
    new = {"PATH": PATH, "ROSTERD_SETTINGS": str(daemon.settings_file), "ROSTERD_POLICY__NETWORKS": networks}

    done = subprocess.run(
        [sys.executable, "-m", "rosterd_node.replacement", "keeps_servers"],
        env=os.environ | new,
        input=f"{members}\n{old_config}",
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == exit_code, done.stderr
    assert said in done.stderr
    assert bool(done.stderr) == bool(said)
