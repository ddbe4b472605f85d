"""`drain --wait`, `ready --wait` and `roll` keep their promises beside reloads, lost balancers and each other."""

import http.client
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from rosterd_node import state_handler
from testbed import forked_rosterd
from testbed.balancer import PROGRAM, Balancer, WebNode, until
from testbed.loopback import RPC_PORT, free_port
from testbed.serf_agent import SerfAgent
from testbed.web_server import WebServer

CHECK = {"path": "/check", "interval_s": 0.5}
LIMITS_OF_IDLE_CONNECTIONS = ("hard_stop_after_s", "keep_alive_timeout_s", "client_timeout_s")
WEB = {"name": "nodes", "check": CHECK}
API = {"name": "api", "hosts": ["api"], "check": CHECK}


class Cluster:
    """Balancers, and web nodes with the shipped handler. Commands run at the first balancer."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.balancers: list[Balancer] = []

    def balancer(self, *services: dict[str, Any]) -> Balancer:
        home = self.directory / f"b{len(self.balancers)}"
        home.mkdir()
        settings = {"services": list(services or [WEB]), "proxy": dict.fromkeys(LIMITS_OF_IDLE_CONNECTIONS, 120)}
        made = self.stack.enter_context(Balancer(home, settings))
        made.agent.join = tuple(each.agent.gossip for each in self.balancers)
        made.start()
        self.balancers.append(made)
        return made

    def web(self, name: str, server: WebServer | None = None, **tags: str) -> WebNode:
        server = server or self.server()
        handler = f"{sys.executable} {state_handler.__file__} --rpc-addr={server.address}:{RPC_PORT}"
        agent = SerfAgent(
            server.address,
            self.directory / name,
            name=name,
            tags={"role": "backend", "port": str(server.port), **tags},
            join=tuple(each.agent.gossip for each in self.balancers),
            settings={"event_handlers": [f"query:rosterd-state={handler}"]},
        )
        self.stack.callback(agent.close)
        return WebNode(agent.start(), server)

    def server(self, address: str | None = None) -> WebServer:
        server = WebServer.start(address)
        self.stack.callback(server.kill)
        return server

    def webs(self, count: int = 2) -> list[WebNode]:
        made = [self.web(f"web{number}") for number in range(1, count + 1)]
        for balancer in self.balancers:
            balancer.wait_served(*made)
        return made

    def run(self, command: str, *arguments: str, code: int = 0) -> str:
        """Run a command, check its exit code, and return its standard error."""
        words = [command, "--settings", str(self.balancers[0].daemon.settings_file), *arguments]
        done = forked_rosterd.run(words, os.environ, "", 240)
        assert done.returncode == code, done.stderr
        return done.stderr

    def spawn(self, command: str, *arguments: str, at: int = 0) -> subprocess.Popen[str]:
        words = [*PROGRAM, command, "--settings", str(self.balancers[at].daemon.settings_file), *arguments]
        process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def states(self) -> dict[str, str]:
        """Return the tag `state` of the alive members that have one."""
        found = json.loads(self.balancers[0].agent.command("members", "-format=json", "-status=alive"))["members"]
        return {each["name"]: each["tags"]["state"] for each in found if "state" in each["tags"]}

    def gate(self) -> tuple[list[str], Path, Path]:
        """Return a command that notes its node in the first file, and ends when the second one exists."""
        began, go = self.directory / "began", self.directory / "go"
        self.stack.callback(go.touch)
        wait = f"for i in $(seq 1200); do test -e {go} && exit; sleep 0.2; done"
        return ["--", "sh", "-c", f"exec 2>&-; echo {{}} >>{began}; {wait}"], began, go


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with ExitStack() as stack:
        yield Cluster(tmp_path_factory.mktemp("d"), stack)


def reload(balancer: Balancer) -> None:
    worker = balancer.known_worker
    balancer.write_settings({"proxy": {"client_timeout_s": 99}})
    balancer.wait_other_worker(worker)
    balancer.wait_converged()


# --- idle -------------------------------------------------------------------------------------------------------


def test_balancer_whose_agent_was_killed_is_named_until_it_is_skipped(cluster: Cluster) -> None:
    first, second = cluster.balancer(), cluster.balancer()
    web1, _ = cluster.webs()
    name = second.agent.name
    second.agent.kill()
    first.until(lambda: first.daemon.member(name)["status"] == "failed", "the agent to have failed")

    assert f"--skip-balancer {name}" in cluster.run("drain", "web1", "--wait", "2", code=10)
    assert web1.address in second.answering()
    assert f"{name} has failed" in first.daemon.command("balancers").stdout
    cluster.run("drain", "web1", "--wait", "--skip-balancer", name)
    cluster.run("ready", "web1", "--wait", "--skip-balancer", name)
    assert f"--skip-balancer {name}" in cluster.run("roll", "--dry-run", "--", "true", code=10)


def test_request_in_an_old_worker_keeps_the_node_busy(cluster: Cluster) -> None:
    balancer = cluster.balancer()
    (web1,) = cluster.webs(1)
    with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=120)) as client:
        client.request("POST", "/hold", headers={"Connection": "close"})
        balancer.until(lambda: balancer.daemon.server("web1")["sessions"], "the request")
        balancer.wait_served(cluster.web("web2"))
        reload(balancer)
        assert "1 in progress" in cluster.run("drain", "web1", "--wait", "2", code=10)
        web1.server.release()
        assert client.getresponse().status == 200
    cluster.run("drain", "web1", "--wait")


def test_idle_connection_of_an_old_worker_can_still_reach_the_node(cluster: Cluster) -> None:
    balancer = cluster.balancer()
    (web1,) = cluster.webs(1)
    with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=120)) as client:
        client.request("GET", "/")
        client.getresponse().read()
        reload(balancer)
        balancer.wait_served(cluster.web("web2"))
        assert "an old worker has 1 open" in cluster.run("drain", "web1", "--wait", "2", code=10)
        client.request("GET", "/")
        assert client.getresponse().headers["x-backend-ip"] == web1.address
    cluster.run("drain", "web1", "--wait")


@pytest.mark.parametrize("reloads", [pytest.param(False, marks=pytest.mark.release), True])
def test_connections_are_closed_at_the_deadline_only_with_the_option(cluster: Cluster, *, reloads: bool) -> None:
    address = cluster.server().address
    port = free_port(address)
    balancer = cluster.balancer(WEB, {"name": "rpc", "mode": "tcp", "bind": f"{address}:{port}", "port": 1})
    servers = cluster.server(), cluster.server()
    cluster.web("web1", servers[0], **{"port.rpc": str(servers[0].port)})
    cluster.run("ready", "web1", "--wait")
    with socket.create_connection((address, port), timeout=60) as channel:
        balancer.until(lambda: balancer.daemon.server("web1", "rpc")["sessions"], "the connection")
        cluster.web("web2", servers[1], **{"port.rpc": str(servers[1].port)})
        cluster.run("ready", "web2", "--wait")
        if reloads:
            reload(balancer)
        assert "1 in progress" in cluster.run("drain", "web1", "--wait", "1", code=10)
        channel.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert channel.recv(4096).startswith(b"HTTP/1.1 200")
        cluster.run("ready", "web1", "--wait")
        cluster.run("roll", "--wait", "8", "--close-connections", "--", "true")
        assert channel.recv(4096) == b""
    assert balancer.daemon.events("server.sessions_closed", service="rpc", server="web1", sessions=1)


# --- back -------------------------------------------------------------------------------------------------------


def test_ready_waits_for_a_node_to_join_and_names_the_failed_check(cluster: Cluster) -> None:
    balancer, server = cluster.balancer(), cluster.server()
    assert "there is no node 'web1'" in cluster.run("ready", "web1", "--wait", "--timeout", "1", code=10)
    waiting = cluster.spawn("ready", "web1", "--wait")
    assert "there is no node 'web1'" in waiting.stderr.readline()
    cluster.web("web1", server)
    assert waiting.wait(120) == 0
    assert balancer.answering() == {server.address}

    def names_the_failed_check() -> bool:
        last = cluster.run("ready", "web1", "--wait", "3", code=10).splitlines()[-1]
        return "nodes: health check failed: GET /check returned 503" in last

    server.break_checks()
    # The last line is from one look. It has no status while a check runs, and no verdict while HAProxy stalls.
    balancer.until(names_the_failed_check, "the last line to name the failed check")


def test_check_from_before_the_command_does_not_count(cluster: Cluster) -> None:
    balancer = cluster.balancer(WEB | {"check": CHECK | {"interval_s": 600}})
    (web1,) = cluster.webs(1)
    balancer.until(lambda: "web1,0,0" in (stat := balancer.haproxy.ask("show stat")) and ",UP " not in stat, "checks")
    web1.server.break_checks()
    assert "waiting for a new health check" in cluster.run("ready", "web1", "--wait", "2", code=10)


def test_roll_stops_at_the_first_node_of_which_one_service_is_dead(cluster: Cluster) -> None:
    balancer, apis = cluster.balancer(WEB, API), {}
    for name in ("web1", "web2", "web3"):
        server = cluster.server()
        apis[name] = cluster.server(server.address)
        cluster.web(name, server, **{"port.api": str(apis[name].port)})
        (cluster.directory / f"{name}.pid").write_text(str(apis[name].process.pid))
    cluster.run("ready", *apis, "--wait")
    errors = cluster.run("roll", "--wait", "5", "--", "sh", "-c", f"kill $(cat {cluster.directory}/{{}}.pid)", code=10)
    assert "api: health check failed" in errors
    assert "0 of 3 nodes are done" in errors
    assert cluster.states() == {"web1": "drain"}
    assert balancer.answering(host="api") == {apis["web2"].address, apis["web3"].address}


@pytest.mark.release
def test_roll_waits_for_each_slow_start(cluster: Cluster) -> None:
    balancer = cluster.balancer(WEB | {"slow_start_s": 10})
    cluster.webs(3)
    cluster.run("ready", "web1", "web2", "web3", "--wait")
    rolling, ramping = cluster.spawn("roll", "--wait", "8", "--", "true"), set()
    with balancer.traffic(20):
        while rolling.poll() is None:
            reduced = [each.name for each in balancer.running_servers() if each.weight < 100]
            assert len(reduced) <= 1
            ramping.update(reduced)
            try:
                rolling.wait(0.1)
            except subprocess.TimeoutExpired:
                continue
    assert (rolling.returncode, ramping) == (0, {"web1", "web2", "web3"}), rolling.stderr.read()


def test_balancer_without_the_service_does_not_count(cluster: Cluster) -> None:
    balancer = cluster.balancer()
    cluster.balancer(WEB | {"name": "other", "match": {"role": "other"}})
    balancer.wait_served(cluster.web("web1"), cluster.web("web2"))
    assert cluster.run("roll", "--", "true").count("back after") == 2


# --- intent -----------------------------------------------------------------------------------------------------


def test_roll_keeps_states_from_before_it_and_from_meanwhile(cluster: Cluster) -> None:
    cluster.balancer()
    cluster.webs(4)
    cluster.run("maint", "web2")
    cluster.run("drain", "web3")
    command, began, go = cluster.gate()
    rolling = cluster.spawn("roll", "--match", "role=backend", *command)
    until(began.exists, "the command")
    cluster.run("maint", "web1")
    go.touch()
    errors = rolling.communicate(timeout=120)[1]
    assert "web4: nodes: 0 servers that answer would be left" in errors
    assert began.read_text().split() == ["web1", "web2", "web3"]
    assert cluster.states() == {"web1": "maint", "web2": "maint", "web3": "drain"}


def test_roll_leaves_a_node_drained_that_an_operator_drains_meanwhile(cluster: Cluster) -> None:
    cluster.balancer()
    cluster.webs(2)
    command, began, go = cluster.gate()
    rolling = cluster.spawn("roll", "--after", "web1", *command)
    until(began.exists, "the command")
    cluster.run("drain", "web2")
    go.touch()
    rolling.communicate(timeout=120)
    assert (rolling.returncode, cluster.states()) == (0, {"web2": "drain"})


def test_roll_takes_out_as_many_nodes_at_once_as_it_may(cluster: Cluster) -> None:
    cluster.balancer()
    cluster.webs(4)
    command, began, go = cluster.gate()
    rolling = cluster.spawn("roll", "--at-most", "2", *command)
    until(lambda: began.exists() and len(began.read_text().split()) >= 2, "two commands")
    assert cluster.states() == {"web1": "drain", "web2": "drain"}
    go.touch()
    rolling.communicate(timeout=120)
    assert (rolling.returncode, cluster.states()) == (0, {})
    assert sorted(began.read_text().split()) == ["web1", "web2", "web3", "web4"]


def test_repeated_roll_stops_again_at_the_node_that_it_left_drained(cluster: Cluster) -> None:
    cluster.balancer()
    broken, *_ = cluster.webs(3)
    cluster.run("drain", "web1")
    broken.server.break_checks()
    assert "0 of 3 nodes are done" in cluster.run("roll", "--wait", "5", "--", "true", code=10)


def test_roll_restores_the_state_of_a_node_whose_agent_forgets_it(cluster: Cluster) -> None:
    balancer = cluster.balancer()
    old = cluster.web("web1-a", node="web1", state="maint", group="x")
    balancer.wait_served(cluster.web("web2"))
    command, began, go = cluster.gate()
    rolling = cluster.spawn("roll", "--match", "group=x", *command)
    until(began.exists, "the command")
    balancer.remove(old)
    cluster.web("web1-b", node="web1")
    go.touch()
    assert rolling.wait(120) == 0, rolling.stderr.read()
    assert cluster.states() == {"web1-b": "maint"}


def test_second_roll_refuses_until_the_first_is_killed(cluster: Cluster) -> None:
    cluster.balancer()
    cluster.balancer()
    cluster.webs(3)
    cluster.web("other", role="other")
    command, began, _ = cluster.gate()
    rolls = [cluster.spawn("roll", *command, at=at) for at in (0, 1)]
    until(began.exists, "the command")
    (loser,) = until(lambda: [each for each in rolls if each.poll() is not None], "one of them to refuse")
    assert (loser.returncode, "another roll runs" in loser.stderr.read()) == (10, True)
    assert "another roll runs" in cluster.run("roll", "--dry-run", "--", "true", code=10)
    cluster.run("roll", "--match", "role=other", "--", "true")
    assert (began.read_text(), cluster.states()) == ("web1\n", {"web1": "drain"})

    os.kill(next(each for each in rolls if each is not loser).pid, signal.SIGKILL)
    assert "web1: keeps its state drain" in cluster.run("roll", "--", "true")


def test_last_good_server_is_not_drained_while_the_other_is_ejected(cluster: Cluster) -> None:
    balancer = cluster.balancer(WEB | {"error_limit": 0.2})
    _, web2 = cluster.webs()
    web2.server.fail_some()

    def drain_while_ejected() -> subprocess.CompletedProcess[str] | None:
        ejected = balancer.daemon.status()["services"][0]["ejected"]
        return balancer.daemon.command("drain", "web1") if ejected and ejected[0]["for_s"] > 8 else None

    with balancer.load():
        done = balancer.until(drain_while_ejected, "web2 to be ejected")
    assert (done.returncode, cluster.states()) == (10, {})
    assert "no server would be left but web1" in done.stderr


def test_renamed_service_is_reported_until_the_drain_is_renamed_too(cluster: Cluster) -> None:
    balancer = cluster.balancer()
    _, web2 = cluster.webs()
    cluster.run("drain", "web1/nodes")
    assert "there is no service 'shop'" in cluster.run("drain", "web1/shop", code=10)
    cluster.run("drain", "web1/shop", "--force")
    balancer.write_settings({"services": [WEB | {"name": "shop"}]})
    balancer.daemon.wait_event("members.state_ignored", names=["web1"], tags=["state.nodes=drain"])
    balancer.wait_served(web2)
    assert balancer.answering() == {web2.address}
    assert "web1 is not kept out by state.nodes=drain" in balancer.daemon.command("status").stdout
    cluster.run("ready", "web1/nodes")
    balancer.until(lambda: balancer.daemon.status()["stray_states"] == [], "the warning to end")


def test_dry_run_refuses_what_the_roll_refuses(cluster: Cluster) -> None:
    cluster.balancer(WEB | {"min_servers": 2})
    cluster.webs()
    refusals = [cluster.run("roll", *options, "--", "true", code=10) for options in (["--dry-run"], [])]
    assert refusals[0] == refusals[1]
    assert "it needs 2" in refusals[0]
    assert cluster.states() == {}
