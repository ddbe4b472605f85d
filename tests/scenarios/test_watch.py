"""Real requests decide about a release, with two balancers: `watch`, `ready --watch`, `roll` and `canary_rollback`."""

import json
import socketserver
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from rosterd_node import state_handler
from testbed.balancer import Balancer
from testbed.loopback import RPC_PORT, free_address
from testbed.serf_agent import SerfAgent
from tests.support.deploying import ask, visitors


class App(socketserver.ThreadingTCPServer):
    """Passes each health check, and fails `/broken`. Other requests get the `status`; 0 breaks their connection."""

    daemon_threads = True
    request_queue_size = 1024
    status = 200
    requests = 0

    def handle_error(self, *_: object) -> None:
        """HAProxy resets the connections of its checks."""


class Handler(socketserver.StreamRequestHandler):
    server: App

    def handle(self) -> None:
        head = b"".join(iter(lambda: self.rfile.readline().strip(), b""))
        is_check = b"rosterd-health-check" in head
        self.server.requests += not is_check
        status = 200 if is_check else self.server.status
        if head.startswith(b"GET /broken "):
            status = 500
        if head and status:
            self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)


class Cluster:
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.balancers: list[Balancer] = []
        self.agents: dict[str, SerfAgent] = {}

    def balancer(self, *services: dict[str, Any]) -> Balancer:
        home = self.directory / f"b{len(self.balancers)}"
        home.mkdir()
        checked = [{"check": {"interval_s": 0.5}, **each} for each in services]
        made = self.stack.enter_context(Balancer(home, {"services": checked}))
        made.agent.join = tuple(each.agent.gossip for each in self.balancers)
        made.start()
        self.balancers.append(made)
        return made

    def agent(self, name: str, address: str, **tags: str) -> SerfAgent:
        handler = f"query:rosterd-state={sys.executable} {state_handler.__file__} --rpc-addr={address}:{RPC_PORT}"
        seeds = tuple(each.agent.gossip for each in self.balancers)
        made = SerfAgent(address, self.directory / name, name, tags, seeds, settings={"event_handlers": [handler]})
        self.stack.callback(made.close)
        self.agents[name] = made
        return made.start()

    def web(self, name: str, service: str = "nodes", role: str = "backend", **tags: str) -> App:
        address = free_address()
        app = self.stack.enter_context(App((address, 0), Handler))
        threading.Thread(target=app.serve_forever, args=(0.05,)).start()
        self.stack.callback(app.shutdown)
        self.agent(name, address, role=role, port=str(app.server_address[1]), **tags)
        for each in self.balancers:
            each.until(lambda each=each: (one := each.running_server(name, service)) and one.serves, name)
        return app

    def watch(self, *arguments: str) -> tuple[int, dict[str, Any]]:
        done = self.balancers[0].daemon.command("watch", "--json", *arguments)
        return done.returncode, json.loads(done.stdout)

    def drained(self) -> list[str]:
        found = json.loads(self.balancers[0].agent.command("members", "-format=json"))["members"]
        return [each["name"] for each in found if each["tags"].get("state") == "drain"]


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with ExitStack() as stack:
        yield Cluster(tmp_path_factory.mktemp("w"), stack)


def test_verdicts_of_watch(cluster: Cluster) -> None:
    """Only the balancer at which the command does not run has traffic."""
    _, busy = (cluster.balancer({"name": "nodes"}) for _ in range(2))
    _, new = cluster.web("web1"), cluster.web("web2")
    code, seen = cluster.watch("web2", "--timeout=2")
    assert (code, seen["verdict"]) == (14, "too_little_traffic")

    # With too few requests and a given limit, the watch outlasts the restart, however long that takes.
    with ThreadPoolExecutor() as pool:
        with busy.traffic(10):
            watching = pool.submit(cluster.watch, "web2", "--timeout=80")
            busy.until(lambda: new.requests > 15, "requests")
            worker = busy.known_worker
            busy.write_settings({"proxy": {"client_timeout_s": 99}})
            busy.wait_other_worker(worker)
            busy.restart_daemon()
        with busy.traffic(200):
            code, seen = watching.result()
        assert (code, seen["verdict"], seen["services"][0]["new"]["errors"]) == (0, "not_worse", 0)

    cluster.agent("older", free_address(), role="balancer")  # like one of 0.2.0, it ignores the query
    cluster.balancers[0].until(lambda: cluster.balancers[0].daemon.member("older"), "the third balancer")
    with busy.load(200):
        code, seen = cluster.watch("web2", "--timeout=12")  # time to repeat a lost query
        assert (code, [each["name"] for each in seen["missing_balancers"]]) == (10, ["older"])
        new.status = 0  # a retry hides these from clients
        code, seen = cluster.watch("web2")
        assert (code, seen["verdict"], seen["services"][0]["old"]["errors"]) == (1, "worse", 0)
    assert cluster.drained() == []


def test_client_that_alternates_two_urls_makes_no_version_worse(cluster: Cluster) -> None:
    """Round robin would send each URL to one server, so one of these would look broken."""
    balancer = cluster.balancer({"name": "nodes"})
    cluster.web("web1"), cluster.web("web2")
    with visitors([balancer], ("GET /", "GET /broken"), rate=200):
        for name in "web1", "web2":
            _, seen = cluster.watch(name, "--timeout=2")
            assert seen["verdict"] != "worse", seen
            assert all(seen["services"][0][side]["errors"] for side in ("new", "old")), seen
        assert balancer.daemon.command("plan").returncode == 0
        assert balancer.daemon.command("drain", "--wait", "web2").returncode == 0
        done = balancer.daemon.command("ready", "--wait", "--watch", "1", "web2")
        assert done.returncode == 0, done.stderr


def test_crawler_of_a_sticky_site_makes_no_version_worse(cluster: Cluster) -> None:
    balancer = cluster.balancer({"name": "nodes", "sticky": "cookie"})
    cluster.web("web1")
    new = cluster.web("web2")

    def cookie_of_new() -> str:
        before, answer = new.requests, ask(balancer, "GET /")
        return answer.headers["set-cookie"].partition(";")[0] if new.requests > before else ""

    cookie = balancer.until(cookie_of_new, "a cookie of web2")
    with visitors([balancer], ["GET /"], rate=50), visitors([balancer], ["GET /broken"], rate=200, Cookie=cookie):
        balancer.until(lambda: new.requests > 100, "the crawler")
        _, seen = cluster.watch("web2", "--timeout=3")
        counted = seen["services"][0]["new"]
        assert seen["verdict"] != "worse", seen
        assert counted["errors"] == 0 < counted["requests"], seen
        new.status = 500
        assert cluster.watch("web2")[1]["verdict"] == "worse"


def test_version_that_refuses_or_fails_its_few_requests_is_worse(cluster: Cluster) -> None:
    balancer = cluster.balancer({"name": "nodes"})
    cluster.web("web1")
    new = cluster.web("web2")
    for new.status in 400, 403, 404, 500:
        with visitors([balancer], ["GET /"]):
            code, seen = cluster.watch("web2")
        assert (code, seen["verdict"]) == (1, "worse"), seen


def test_roll_and_ready_drain_a_worse_node_again(cluster: Cluster) -> None:
    first, second = (cluster.balancer({"name": "nodes"}) for _ in range(2))
    broken, _ = cluster.web("web1"), cluster.web("web2")
    broken.status = 500
    with first.load(20), second.load(20):
        done = first.daemon.command("roll", "true")
        assert (done.returncode, cluster.drained()) == (10, ["web1"]), done.stderr
        assert "0 of 2 nodes are done" in done.stderr
        done = first.daemon.command("ready", "--wait", "--watch", "web1")
        assert (done.returncode, cluster.drained()) == (10, ["web1"]), done.stderr
        broken.status = 200
        done = first.daemon.command("ready", "--wait", "--watch", "1", "web1")
        assert (done.returncode, cluster.drained()) == (0, []), done.stderr
        assert "not verified" in done.stderr


def test_worse_canary_loses_its_traffic_on_all_balancers(cluster: Cluster) -> None:
    """The main service is sticky, and the second balancer has no traffic."""

    def services(percent: int) -> list[dict[str, Any]]:
        canary = {"name": "next", "match": {"role": "next"}, "canary_of": "nodes", "canary_percent": percent}
        return [{"name": "nodes", "sticky": "cookie"}, {**canary, "canary_rollback": True}]

    def wait_for_share(share: int, *balancers: Balancer) -> None:
        for each in balancers:
            question = f"get map {each.haproxy.config}.hosts next:SHARE"
            each.until(lambda each=each, ask=question: f'"{share}/10000"' in each.haproxy.ask(ask), f"share {share}")

    busy, standby = (cluster.balancer(*services(50)) for _ in range(2))
    main, canary = cluster.web("web1"), cluster.web("next1", "next", "next")
    canary.status = 500
    with busy.load():
        wait_for_share(0, busy, standby)
    assert standby.daemon.only_event("canary.rolled_back")["judged_by"] == "another balancer"
    assert busy.daemon.command("status", "--check").returncode == 1

    assert standby.daemon.end() == 0
    busy.wait_converged()
    with busy.traffic(20):
        busy.restart_daemon()
        busy.wait_converged()
    assert busy.daemon.status()["services"][1]["rollback"]["percent"] == 50
    assert busy.daemon.command("plan").returncode == 0

    assert busy.daemon.command("maint", "--force", "web1").returncode == 0
    wait_for_share(5000, busy)
    assert busy.daemon.command("ready", "web1").returncode == 0
    wait_for_share(0, busy)

    with busy.load():
        busy.until(lambda before=main.requests: main.requests > before + 200, "requests of the main service")
        mark = busy.daemon.mark()
        busy.write_settings({"services": services(100)})
        busy.daemon.wait_event("canary.resumed", mark)
        busy.daemon.wait_event("canary.rolled_back", mark)
        wait_for_share(0, busy)
    cluster.balancers.remove(standby)
    cluster.web("next2", "next", "next")
    wait_for_share(10000, busy)


def test_rolled_back_canary_stays_so_when_its_container_restarts(cluster: Cluster) -> None:
    """The agent of a container has a new name at each start, and keeps its tags."""
    canary = {"name": "next", "match": {"role": "next"}, "canary_of": "nodes", "canary_percent": 50}
    balancer = cluster.balancer({"name": "nodes"}, {**canary, "canary_rollback": True})
    cluster.web("web1")
    app = cluster.web("first-run", "next", "next", node="next-1")
    app.status = 403
    with balancer.load():
        balancer.daemon.wait_event("canary.rolled_back")

    stopped = cluster.agents["first-run"]
    stopped.interrupt()
    balancer.until(lambda: not balancer.daemon.server("first-run", "next"), "the end of the first run")
    balancer.restart_daemon()
    stopped.close()
    cluster.agent("second-run", stopped.address, **stopped.tags)
    balancer.until(lambda: balancer.daemon.server("second-run", "next"), "the second run")
    balancer.wait_converged()
    with visitors([balancer], ["GET /"]) as answers:
        assert {each.status for each in answers} == {200}
    assert balancer.daemon.events("canary.resumed") == []
