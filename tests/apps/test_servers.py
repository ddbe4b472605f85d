"""The settings of docs/reference/traffic.md, with real programs, through joins, drains, reloads and leaves."""

import asyncio
import http.client
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from threading import Event

import aiohttp
import pytest

from testbed.authority import authority
from testbed.haproxy_process import version_under_test
from testbed.loopback import free_address, free_port
from testbed.web_server import WebServer
from tests.apps.applications import ENVIRONMENT, NGINX, WEBSOCKETS, Application, Server
from tests.apps.balancers import Shipped, statistics
from tests.apps.clients import TIMEOUT_S, failed, load, send

NAME = "app.example.org"
MAX_REQUESTS = 5_000
"""Of one client in the background."""


class Site(ExitStack):
    """Balancers with the shipped settings and the service `nodes`, and its servers."""

    def __init__(self, directory, sites):
        super().__init__()
        self.directory, self.sites = directory, sites
        self.balancers = []
        ca = authority()
        self.ca, self.pem, self.client_pem = (str(directory / name) for name in ("ca.pem", "app.pem", "client.pem"))
        (directory / "ca.pem").write_bytes(ca.pem)
        (directory / "app.pem").write_bytes(ca.issue(NAME).bundle)
        (directory / "client.pem").write_bytes(ca.issue("balancer").bundle)

    def start(self, service, *others, **sections):
        directory = self.directory / str(len(self.balancers))
        directory.mkdir()
        services = [{"name": "nodes", **service}, *others]
        balancer = self.enter_context(Shipped(directory, {"services": services, **sections}))
        balancer.start()
        checked = balancer.daemon.command("check")
        assert checked.returncode == 0, checked.stderr
        if self.balancers:
            balancer.agent.join_now(self.balancers[0].agent.gossip)
        self.balancers.append(balancer)
        return balancer

    def web(self, pem=None):
        server = WebServer.start(pem=pem)
        self.callback(server.kill)
        return server

    def application(self, application):
        server = Server(application, self.sites, self.directory)
        self.callback(server.kill)
        server.spawn()
        server.wait_listening()
        return server

    def join(self, server, name=""):
        node = self.balancers[0].add_web_agent(server, name)
        self.balancers[0].wait_joined(node)
        self.wait_serving(node)
        return node

    def wait_serving(self, node, *, serving=True):
        def is_reached(balancer):
            row = balancer.daemon.server(node.name)
            return bool(row.get("up") and row["running_weight"]) is serving and balancer.is_converged()

        self.balancers[0].until(lambda: all(map(is_reached, self.balancers)), f"{node.name}: serving is {serving}")

    def set_state(self, node, state):
        node.agent.set_tags(state=state)
        self.wait_serving(node, serving=state == "ready")

    def reload(self):
        self.balancers[0].reload({"proxy": {"client_timeout_s": 51}})
        self.balancers[0].wait_converged()

    def leave(self, node):
        node.agent.interrupt()
        self.balancers[0].wait_removed(node)

    @property
    def reloads(self):
        return self.balancers[0].daemon.status()["reloads"]

    def grpc_client(self, *arguments):
        """Return a function that makes one call; all calls share a channel."""
        command = [ENVIRONMENT / "bin" / "python", self.sites / "grpc_client.py", *arguments]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = self.enter_context(subprocess.Popen(command, env={}, text=True, bufsize=1, **pipes))

        def call(kind="unary"):
            process.stdin.write(f"{kind}\n")
            return process.stdout.readline().strip()

        return call


@pytest.fixture
def site(tmp_path_factory, sites):
    with Site(tmp_path_factory.mktemp("site"), sites) as site:
        yield site


class Browser:
    """A client with a cookie jar, and an address of its own."""

    def __init__(self, balancer, path="/"):
        self.balancer, self.path, self.address, self.cookie = balancer, path, free_address(), ""

    def __call__(self, balancer=None):
        """Return the address of the server that responded, or else the status. Nobody retries a POST."""
        front = (balancer or self.balancer).haproxy
        connection = http.client.HTTPConnection(front.address, front.port, TIMEOUT_S, (self.address, 0))
        with closing(connection):
            connection.request("POST", self.path, headers={"Cookie": self.cookie} if self.cookie else {})
            response = connection.getresponse()
            response.read()
        self.cookie = response.getheader("set-cookie", self.cookie).partition(";")[0]
        return response.getheader("x-backend-ip", response.status)


@contextmanager
def traffic(clients, servers, report):
    """Let the clients send requests meanwhile; each must get its response from one of the servers."""
    stop = Event()

    def run(client):
        return Counter(client() for _ in range(MAX_REQUESTS) if not stop.is_set() and not stop.wait(0.02))

    with ThreadPoolExecutor(len(clients)) as pool:
        running = [pool.submit(run, client) for client in clients]
        try:
            yield
        finally:
            stop.set()
    found = sum((each.result() for each in running), Counter())
    failed = {key: number for key, number in found.items() if key not in {server.address for server in servers}}
    report(f"{sum(failed.values())} of {found.total()}")
    assert found
    assert failed == {}


@pytest.fixture
def row(request, record_property):
    return lambda result: record_property("apps", ("traffic.md", request.node.name[5:44], result, "-"))


def everyday_events(site, first, joining, probe):
    """Join, drain, reload and leave; `probe` sends a request and returns who responded."""

    def responding():
        # Many, since the other clients may take every second turn for a while.
        return {probe() for _ in range(30)}

    reloads = site.reloads
    node = site.join(joining)
    assert responding() == {first.address, joining.address}
    site.set_state(node, "drain")
    assert responding() == {first.address}
    assert site.reloads == reloads
    site.reload()
    site.set_state(node, "ready")
    assert responding() == {first.address, joining.address}
    site.leave(node)
    assert responding() == {first.address}


@pytest.mark.parametrize("kind", ["plain", "tls"])
def test_grpc_is_balanced_per_call(site, row, kind):
    """With `tls`, clients use TLS, and the servers require a client certificate."""
    command, service, sections = "python {sites}/grpc_site.py {address} {port}", {"protocol": "h2"}, {}
    if kind == "tls":
        command += f" {site.pem} {site.ca}"
        service["server_tls"] = {"ca_file": site.ca, "name": NAME, "certificate_file": site.client_pem}
        (site.directory / "tls").mkdir()
        (site.directory / "tls" / "app.pem").write_bytes((site.directory / "app.pem").read_bytes())
        address = free_address()
        sections["tls"] = {"certificates": str(site.directory / "tls"), "bind": f"{address}:{free_port(address)}"}
    front = site.start(service, **sections).haproxy
    target = (sections["tls"]["bind"], site.ca, NAME) if sections else (f"{front.address}:{front.port}",)
    servers = [site.application(Application("grpc", command)) for _ in range(2)]
    reloads = site.reloads
    site.join(servers[0])
    assert site.reloads == reloads
    call = site.grpc_client(*target)
    assert call("stream") == "a b NOT_FOUND 'the end'"
    with traffic([site.grpc_client(*target) for _ in range(2)], servers, row):
        everyday_events(site, servers[0], servers[1], call)


def test_grpc_call_waits_for_a_server(site):
    balancer = site.start({"protocol": "h2", "wait_for_server_s": 25})
    call = site.grpc_client(f"{balancer.address}:{balancer.haproxy.port}")
    server = site.application(Application("grpc", "python {sites}/grpc_site.py {address} {port}"))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(call, "stream")
        balancer.until(lambda: balancer.daemon.status()["services"][0]["waiting"], "the call to wait")
        site.join(server)
    assert waiting.result() == "a b NOT_FOUND 'the end'"


def test_tls_to_servers(site, row):
    balancer = site.start({"server_tls": {"ca_file": site.ca}})
    servers = [site.web(site.pem) for _ in range(2)]
    site.join(servers[0])
    with traffic([Browser(balancer), Browser(balancer)], servers, row):
        everyday_events(site, servers[0], servers[1], Browser(balancer))
    assert "L4 unsuccessful connection" not in balancer.haproxy.log, "a retry has hidden a failed handshake"


def test_only_a_verified_server_gets_requests(site):
    server = site.web(site.pem)
    (site.directory / "other.pem").write_bytes(authority("Other").pem)
    choices = {
        "right": ({"ca_file": site.ca, "name": NAME}, 200),
        "unverified": ({"verify": False}, 200),
        "other-name": ({"ca_file": site.ca, "name": "other.example.org"}, 503),
        "other-ca": ({"ca_file": str(site.directory / "other.pem")}, 503),
        "system-ca": ({"name": NAME}, 503),
    }
    services = [
        {"name": name, "hosts": [name], "port": server.port, "server_tls": tls} for name, (tls, _) in choices.items()
    ]
    balancer = site.start({"server_tls": {"ca_file": site.ca}, "port": server.port}, *services)
    node = site.join(server)
    for name, (_, status) in choices.items():
        balancer.until(lambda name=name: balancer.daemon.server(node.name, name).get("up") is not None, "a check")
        assert (name, balancer.get(name)[0]) == (name, status)
        assert balancer.daemon.server(node.name, name)["up"] is (status == 200)


def nginx_with_tls(site, directives, pem):
    directives = f"ssl_certificate {pem}; ssl_certificate_key {pem}; {directives}"
    return site.application(replace(NGINX, nginx_listen="ssl http2", nginx_directives=directives))


def test_websocket_reaches_a_server_with_http2_and_tls(site):
    echo = site.application(WEBSOCKETS)
    upgrade = "proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;"
    locations = f"location /ws {{ proxy_pass http://{echo.address}:{echo.port}; {upgrade} }}"
    server = nginx_with_tls(site, locations + " location /version { return 200 $server_protocol; }", site.pem)
    balancer = site.start({"protocol": "h2", "server_tls": {"ca_file": site.ca}, "wait_for_server_s": 25})
    with ThreadPoolExecutor() as pool:
        waited = pool.submit(send, load(balancer.haproxy, WEBSOCKETS, path="/ws", most=1))
        balancer.until(lambda: balancer.daemon.status()["services"][0]["waiting"], "the handshake to wait")
        site.join(server)
    assert failed(waited.result()) == []
    assert balancer.get(path="/version")[1] == "HTTP/2.0"
    assert failed(send(load(balancer.haproxy, WEBSOCKETS, path="/ws", most=3))) == []
    assert balancer.get(path="/version")[1] == "HTTP/2.0"


def test_sni_follows_the_host_for_a_server_with_several_sites(site):
    names, ca, pem = ["a.example.org", "b.example.org"], authority("Sites"), site.directory / "sites.pem"
    pem.write_bytes(ca.issue(names[0], also=names[1:]).bundle)
    (site.directory / "sites-ca.pem").write_bytes(ca.pem)
    misdirected = "if ($ssl_server_name != $host) { return 421; }"
    checks = site.directory / "checks.log"
    location = f"location /sni {{ access_log {checks} combined if=$http_user_agent; return 200 $ssl_server_name; }}"
    server = nginx_with_tls(site, f"{misdirected} {location}", pem)
    tls = {"ca_file": str(site.directory / "sites-ca.pem"), "name": names[0], "sni": "host"}
    check = {"path": "/sni"}  # the usual interval, since HAProxy gives the handshake of a check no longer than that
    balancer = site.start({"hosts": [*names, "c.example.org"], "server_tls": tls, "check": check})
    reloads, node = site.reloads, site.join(server)
    assert site.reloads == reloads
    assert [balancer.get(f"{name.upper()}.:80", "/sni")[1] for name in names * 2] == names * 2
    assert balancer.get("c.example.org", "/sni")[0] == 503, "the certificate lacks this name"
    checks.write_text("")
    balancer.until(lambda: len(checks.read_text().splitlines()) >= 2, "health checks after these requests")
    assert statistics(balancer.haproxy)[node.name]["chkdown"] == "0"


def test_connect_check_admits_a_server_whose_home_page_fails(site):
    server = site.application(
        replace(NGINX, nginx_directives="location / { return 503; } location /admin { return 200; }")
    )
    balancer = site.start({})
    node = balancer.add_web_agent(server)
    balancer.daemon.wait_event("server.down", server=node.name)
    assert 'check.type = "connect"' in balancer.daemon.command("explain", node.name).stdout
    assert 'check.type = "connect"' in balancer.daemon.command("status", "--check").stdout
    balancer.reload({"services": [{"name": "nodes", "check": {"type": "connect"}}]})
    site.wait_serving(node)
    assert balancer.get(path="/admin")[0] == 200
    server.kill()
    site.wait_serving(node, serving=False)


def test_missing_client_certificate_is_rejected_before_any_server_joins(site):
    balancer = site.start({})
    tls = {"ca_file": site.ca, "certificate_file": str(site.directory / "missing.pem")}
    balancer.write_settings({"services": [{"name": "nodes", "server_tls": tls}]})
    assert "rosterd check" in str(balancer.daemon.wait_event("config.candidate_rejected"))
    assert "missing.pem" in balancer.daemon.command("check").stderr


@pytest.mark.parametrize("sticky", ["cookie", "source"])
def test_sticky_clients(site, row, sticky):
    balancer = site.start({"sticky": sticky})
    servers = [site.web() for _ in range(3)]
    first, second = (site.join(server) for server in servers[:2])
    browsers = [Browser(balancer) for _ in range(40)]

    def places(at=None):
        return [browser(at) for browser in browsers]

    def assert_only_moved_from(node, before):
        after = places()
        assert node.address in before
        assert node.address not in after
        assert all(old in (new, node.address) for old, new in zip(before, after, strict=True))
        assert places() == after

    before = places()
    assert set(before) == {first.address, second.address}
    # Their requests overlap, so that a server is never idle while it keeps its clients.
    busy = [Browser(balancer, "/wait/0.3") for _ in range(12)]
    with traffic(busy, servers, row):
        reloads = site.reloads
        site.join(servers[2])
        assert site.reloads - reloads == (sticky == "cookie" and version_under_test() < (2, 8))
        joined = places()
        moved_to = {new for old, new in zip(before, joined, strict=True) if old != new}
        assert moved_to == (set() if sticky == "cookie" else {servers[2].address})

        site.reload()
        assert places() == joined

        first.agent.kill()
        first = site.join(servers[0], "restarted")
        assert places() == joined

        other = site.start({"sticky": sticky})
        other.until(lambda: other.daemon.status()["services"][0]["serving"] == 3, "the servers on another balancer")
        assert places(other) == joined

        reloads = site.reloads
        site.set_state(first, "drain")
        assert_only_moved_from(first, joined)
        site.set_state(first, "ready")
        before = places()
        site.leave(second)
        assert_only_moved_from(second, before)
        assert site.reloads == reloads
    before = places()
    servers[2].kill()
    assert_only_moved_from(servers[2], before)


def test_drained_server_with_cookies_returns_only_after_a_check(site):
    balancer = site.start({"sticky": "cookie", "check": {"path": "/check"}})
    broken = site.join(site.web())
    browser = Browser(balancer)
    assert browser() == broken.address
    old_cookie = browser.cookie
    good = site.join(site.web())
    site.set_state(broken, "drain")
    broken.server.break_checks()
    broken.agent.set_tags(state="ready")

    def has_failed_its_check():
        browser.cookie = old_cookie
        assert browser() == Browser(balancer)() == good.address
        return "503" in balancer.daemon.server(broken.name)["down_reason"]

    balancer.until(has_failed_its_check, "the check to fail")


@pytest.mark.parametrize("reload", [False, True])
def test_last_server_with_cookies_serves_until_a_drained_one_has_returned(site, row, reload):
    balancer = site.start({"sticky": "cookie", "min_servers": 0, "check": {"interval_s": 6}})
    returning, leaving = (site.join(site.web()) for _ in range(2))
    site.set_state(returning, "drain")
    if reload:
        site.reload()
    reloads, mark = site.reloads, balancer.daemon.mark()
    with traffic([Browser(balancer), Browser(balancer)], [returning, leaving], row):
        returning.agent.set_tags(state="ready")
        balancer.daemon.wait_event("servers.changed", mark)
        leaving.agent.set_tags(role="other")
        balancer.until(lambda: balancer.running_names() == {returning.name}, "the other server to be removed")
        assert Browser(balancer)() == returning.address
    assert site.reloads == reloads
    assert balancer.daemon.events("server.down", mark) == []


def test_static_server_beside_members(site, row):
    static, joining = site.web(), site.web()
    balancer = site.start({"static_servers": [f"{static.address}:{static.port}"], "match": {"role": "backend"}})
    with traffic([Browser(balancer), Browser(balancer)], [static, joining], row):
        everyday_events(site, static, joining, Browser(balancer))


def test_service_with_only_static_servers(site):
    by_name, by_address = WebServer.start("127.0.0.1"), site.web()
    site.callback(by_name.kill)
    endpoints = [f"localhost:{by_name.port}", f"{by_address.address}:{by_address.port}"]
    balancer = site.start({"static_servers": endpoints, "sticky": "cookie"})
    member = balancer.add_web()
    balancer.until(lambda: balancer.daemon.member(member.name), "the member")
    balancer.wait_converged()
    assert balancer.running_names() == set(endpoints)
    browsers = [Browser(balancer) for _ in range(2)]
    assert sorted({browser() for _ in range(4)}.pop() for browser in browsers) == ["127.0.0.1", by_address.address]
    status = balancer.daemon.command("status", "--check")
    assert status.returncode == 0, status.stdout
    listed = balancer.daemon.command("status").stdout
    assert all(endpoint in listed for endpoint in endpoints)

    by_address.kill()
    balancer.until(lambda: balancer.daemon.command("status", "--check").returncode == 1, "a warning")
    assert {browser() for browser in browsers} == {"127.0.0.1"}
    by_name.kill()
    balancer.until(lambda: balancer.daemon.command("status", "--check").returncode == 2, "the service to be down")


def test_server_timeout_of_one_service(site, row):
    servers = [site.web() for _ in range(2)]
    other = {"name": "other", "hosts": ["other"], "static_servers": [f"{servers[0].address}:{servers[0].port}"]}
    balancer = site.start({"server_timeout_s": 30}, other, proxy={"server_timeout_s": 1})
    site.join(servers[0])
    assert balancer.get("other", "/wait/2")[0] == 504
    with traffic([Browser(balancer, "/wait/2")], servers, row):
        everyday_events(site, servers[0], servers[1], Browser(balancer))


def test_tunnel_timeout_of_one_service(site):
    balancer = site.start({"tunnel_timeout_s": 1}, {"name": "other", "hosts": ["other"]})
    node = site.join(site.application(WEBSOCKETS))
    balancer.until(lambda: balancer.daemon.server(node.name, "other").get("up"), "the other service")
    url = f"ws://{balancer.address}:{balancer.haproxy.port}/"

    async def run():
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(url, headers={"Host": "other"}) as patient,
            session.ws_connect(url) as idle,
        ):
            # Less than the interval of the application's pings, which would keep the tunnel open.
            assert (await idle.receive(timeout=15)).type is aiohttp.WSMsgType.CLOSED
            await patient.send_str("Hello")
            assert (await patient.receive(timeout=TIMEOUT_S)).data == "Hello"

    asyncio.run(run())
