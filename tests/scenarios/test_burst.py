"""Servers that join at once: the daemon makes their first checks, unless the template has a check of its own."""

import http.client
import json
import threading
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from demo.traffic.load import LoadPlan
from rosterd.proxy.runtime_api.worker import OBSERVE, parse_observation
from testbed.load import load_in_a_thread
from testbed.loopback import free_address
from testbed.polling import until
from tests.support.rendering import extending
from tools.bench.children import WEB_PORT
from tools.bench.played_agent import web_name
from tools.bench.played_cluster import played_cluster


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        app, status = self.server, 200
        if self.headers["User-Agent"] == "rosterd-health-check":
            app.checked_paths.add(self.path)
            app.responds.wait(120)
            status = 503 if self.path in app.failing_paths else 200
            app.has_passed |= status == 200
        elif app.has_passed:
            app.requests += 1
        else:
            app.early_requests += 1
        with suppress(OSError):  # the check has given up
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def log_message(self, *_):
        pass


class App(ThreadingHTTPServer):
    """A web server that counts the requests which it gets before and after it has passed a check."""

    request_queue_size = 256

    def __init__(self, failing_paths=(), *, hangs=False):
        self.address = free_address(WEB_PORT)
        super().__init__((self.address, WEB_PORT), Handler)
        self.name, self.failing_paths = web_name(self.address), failing_paths
        self.checked_paths, self.has_passed = set(), False
        self.requests = self.early_requests = 0
        self.responds = threading.Event()
        if not hangs:
            self.responds.set()

    def handle_error(self, *_):
        """A check resets its connection."""


@contextmanager
def serving(app):
    with app:
        threading.Thread(target=app.serve_forever, args=(0.05,)).start()
        try:
            yield app
        finally:
            app.responds.set()
            app.shutdown()


@pytest.fixture
def cluster(tmp_path_factory):
    with played_cluster(tmp_path_factory.mktemp("b"), 0) as made:
        yield made


@contextmanager
def joined_under_load(cluster, apps, *others):
    """Start the balancer, and let all servers join at once while requests wait for one."""
    with ExitStack() as stack:
        for app in apps:
            stack.enter_context(serving(app))
        cluster.daemon.start_both()
        plan = LoadPlan(*cluster.target, network="127.0.0.0/8", rate=100, timeout_s=30, longest_s=240)
        stack.enter_context(load_in_a_thread(plan))
        until(lambda: "conn_cur" in cluster.haproxy.ask("show table rosterd:waiting"), "a request to wait")
        cluster.agent.join(*(app.address for app in apps), *others)
        yield


def get(cluster, path):
    connection = http.client.HTTPConnection(*cluster.daemon.admin, timeout=30)
    try:
        connection.request("GET", path)
        return json.loads(connection.getresponse().read())
    finally:
        connection.close()


def row_of(cluster, name):
    (service,) = get(cluster, "/v1/status")["services"]
    return next((row for row in service["servers"] if row["name"] == name), {})


def commands_for(cluster, name):
    lines = (cluster.haproxy.config.parent / "rosterd.log").read_text(encoding="utf-8").splitlines()
    events = [json.loads(line) for line in lines if '"servers.changed"' in line]
    commands = (command.split() for event in events for command in event["commands"])
    return [" ".join(words[:2]) for words in commands if f"nodes/{name}" in words]


def test_good_servers_serve_beside_those_that_hang_fail_or_refuse(cluster):
    good, hung, failing = [App() for _ in range(6)], App(hangs=True), App({"/"})
    refusing = free_address(WEB_PORT)
    with joined_under_load(cluster, [hung, failing, *good], refusing):
        until(lambda: all(app.requests for app in good), "all good servers to get requests")
        until(lambda: "GET / returned 503" in row_of(cluster, failing.name).get("down_reason", ""), "the status")
        until(lambda: "refused" in row_of(cluster, web_name(refusing)).get("down_reason", ""), "the refusal")
        until(lambda: commands_for(cluster, hung.name), "the hung server to be added")
        servers = parse_observation(cluster.haproxy.ask(OBSERVE)).backends["nodes"]
        assert servers[hung.name].is_untried
        assert not servers[failing.name].up
        assert not any(server.check_off for server in servers.values())
        # On a busy machine, some checks may take so long that they are left to HAProxy.
        assert ["add server", "enable server", "enable health"] in [commands_for(cluster, app.name) for app in good]

        hung.responds.set()
        until(lambda: hung.requests, "the server that responds again to get requests")
        good[0].failing_paths = {"/"}
        until(lambda: row_of(cluster, good[0].name)["up"] is False, "HAProxy's later checks to count")
    assert [app.early_requests for app in (hung, failing, *good)] == [0] * 8


def test_check_of_a_template_decides(cluster):
    check = "    option httpchk\n    http-check send meth GET uri /ready hdr User-Agent rosterd-health-check"
    cluster.daemon.template.write_text(extending(backend=check), encoding="utf-8")
    ready, unready = [App() for _ in range(3)], [App({"/ready"}) for _ in range(3)]
    with joined_under_load(cluster, ready + unready):
        until(lambda: all(app.requests for app in ready), "the ready servers to get requests")
        until(lambda: all(row_of(cluster, app.name)["up"] is False for app in unready), "the others to be down")
    assert [app.checked_paths for app in ready + unready] == [{"/ready"}] * 6
    assert [app.early_requests for app in ready + unready] == [0] * 6
