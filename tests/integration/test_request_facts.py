"""What a request keeps on its way through a real HAProxy: method, port, client and large heads."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from testbed.authority import authority
from testbed.loopback import free_address, free_port
from testbed.web_server import WebServer
from tests.support.rules import Edge, served_by

PROXY = "127.0.0.9"


@pytest.fixture(scope="module")
def web():
    started = WebServer.start()
    yield started
    started.kill()


@pytest.fixture
def edge(tmp_path):
    made = Edge(tmp_path)
    yield made
    made.haproxy.stop()


def received(response, name):
    lines = response.body.decode().split("\r\n")
    return [line.partition(": ")[2] for line in lines if line.startswith(f"{name}: ")]


def start_with_https(edge, directory, **tls):
    for name in "default.pem", "sites/a.pem":
        (directory / "haproxy.cfg.tls" / name).parent.mkdir(exist_ok=True)
        (directory / "haproxy.cfg.tls" / name).write_bytes(authority().issue("a.test").bundle)
    tls |= {"certificates": directory, "bind": f"{edge.haproxy.address}:{free_port(edge.haproxy.address)}"}
    edge.start({"name": "app", "hosts": ["a.test"], "redirect_from": ["www.a.test"]}, sections={"tls": tls})


def test_redirect_to_https_keeps_the_method(edge, tmp_path):
    start_with_https(edge, tmp_path)
    for host in "a.test", "a.test:81":
        statuses = [edge.get("/hook", host, method=each).status for each in ("GET", "HEAD", "POST", "PUT", "DELETE")]
        assert statuses == [301, 301, 308, 308, 308]


@pytest.mark.parametrize(("published", "origin"), [("127.0.0.1:8443", "https://a.test:8443"), (443, "https://a.test")])
def test_redirects_lead_to_the_public_port(edge, tmp_path, published, origin):
    start_with_https(edge, tmp_path, public_port=published)
    hosts = "a.test", "a.test:8080", "www.a.test", "www.a.test:8080"
    assert {edge.get("/x?y", host).headers["location"] for host in hosts} == {f"{origin}/x?y"}


@pytest.mark.parametrize("trusted", [[], [PROXY]])
def test_forwarded_port_is_the_one_that_the_client_used(edge, web, trusted):
    def port(host, *headers, **options):
        return received(edge.get("/", host, *headers, **options), "x-forwarded-port")

    edge.start(served_by(web, name="app"), trusted_proxies=trusted)
    assert port("a.test:8080", "X-Forwarded-Port: 1") == port("[::1]:8080", source=PROXY) == ["8080"]
    for host in "a.test", "[::1]", "a.test:", "a.test:99999":
        assert port(host) == [str(edge.haproxy.port)]
    if trusted:
        assert port("a.test:8080", "X-Forwarded-Port: 1", source=PROXY) == ["1"]
        assert port("a.test:8080", "X-Forwarded-Proto: https", source=PROXY) == []


def test_real_ip_behind_a_trusted_proxy_is_the_client(edge, web):
    def real_ip(*headers):
        response = edge.get("/", "a.test", *headers, source=PROXY)
        return received(response, "x-real-ip") + received(response, "x_real_ip")

    edge.start(served_by(web, name="app"), trusted_proxies=[PROXY, "10.0.0.0/8"])
    assert real_ip("X-Forwarded-For: 203.0.113.9, 192.0.2.1, 10.1.1.1") == ["192.0.2.1"]
    assert real_ip("X-Forwarded-For: 2001:db8::1", "X-Real-IP: 10.6.6.6", "X_Real_IP: 10.6.6.6") == ["2001:db8::1"]
    assert real_ip("X-Real-IP: 192.0.2.1") == ["192.0.2.1"]
    assert real_ip() == [PROXY]


class _ManyHeaders(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        for number in range(int(self.headers.get("Headers", 0))):
            self.send_header("Set-Cookie", f"c{number}=1")
        self.end_headers()

    def log_message(self, *_):
        pass


@contextmanager
def many_headers():
    with ThreadingHTTPServer((free_address(), 0), _ManyHeaders) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        server.handle_error = lambda *_: None  # checks reset their connections
        server.address, server.port = server.server_address
        yield server
        server.shutdown()


@pytest.mark.parametrize("limits", [{}, {"max_header_bytes": 20_100, "max_headers": 105}])
def test_large_heads_pass_only_with_raised_limits(edge, limits):
    def status(*request):
        with edge.connect() as client, client.makefile("rb") as reader:
            edge.send(client, *request)
            return int(reader.readline().split()[1])

    with many_headers() as server:
        keys = {"allow": ["127.0.0.1"], "request_headers": {"X-Long": "x" * 3000}} if limits else {}
        edge.start(served_by(server, name="app", **keys), **limits)
        large = "x" * 20_000
        found = status(f"/{large}"), status("/", "a.test", f"Cookie: {large}"), status("/", "a.test", "Headers: 105")
    assert [each == 200 for each in found] == [bool(limits)] * 3
