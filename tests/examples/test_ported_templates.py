"""The examples that have a template, under load: failed requests, reloads, and drift between file and HAProxy."""

import http.client
import itertools
import re
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from testbed.balancer import WebNode
from testbed.loopback import free_address
from testbed.web_server import WebServer
from tests.support.certificate import Certificate
from tests.support.line_server import LineClient, LineServer
from tests.support.ported import EXAMPLES, RequestFailedError, Site, port_here
from tests.support.rendering import extending

HEALTH_PORT = 8008
UNDER_WAY_S = 5.0
"""The clients' timeout: a request that was sent earlier has ended."""

COOKIES_AT_RUN_TIME = (2, 8)
"""The first tested HAProxy whose `add server` accepts `cookie`, and gives the server a dynamic one."""


@contextmanager
def started(example: str, directory: Path) -> Iterator[Site]:
    """Run a site of this example without members."""
    with Site(example, directory) as site:
        site.start()
        yield site


# --- clients ----------------------------------------------------------------------------------------------------


def write_to(site: Site) -> str:
    """Write over a new connection; return the address of the server that accepted the write."""
    with LineClient(site.balancer.address, site.port) as client:
        answer, _, address = client.ask("WRITE").partition(" ")
    if answer != "+OK":
        raise RequestFailedError(f"{address} answered {answer}")
    return address


def get(site: Site, path: str = "/") -> str:
    """Send a GET over a new connection; return the address of the server that answered."""
    status, _, headers = site.balancer.get(path=path)
    if status != 200:
        raise RequestFailedError(f"status {status}")
    return headers["x-backend-ip"]


@dataclass(frozen=True, slots=True)
class TlsClient:
    """Sends requests over TLS to a server that must have this certificate."""

    address: str
    port: int
    certificate: Certificate
    source: str = ""

    def ask(self, host: str, *alpn: str) -> tuple[int, http.client.HTTPMessage]:
        """Send a GET over a new connection; return status and headers."""
        with self.connect(*alpn) as connection:
            return get_over(connection, host)

    def connect(self, *alpn: str) -> ssl.SSLSocket:
        """Connect with a TLS handshake."""
        context = self.certificate.client_context()
        if alpn:
            context.set_alpn_protocols(list(alpn))
        origin = (self.source, 0) if self.source else None
        raw = socket.create_connection((self.address, self.port), 5, origin)
        return context.wrap_socket(raw, server_hostname=self.certificate.certificate.stem)

    def answering(self, host: str) -> str:
        """Send a GET; return the address of the server that answered."""
        status, headers = self.ask(host)
        if status != 200:
            raise RequestFailedError(f"status {status}")
        return str(headers["x-backend-ip"])


def get_over(connection: socket.socket, host: str) -> tuple[int, http.client.HTTPMessage]:
    """Send a GET over a connection; return status and headers."""
    connection.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\nAccept-Encoding: gzip\r\n\r\n".encode())
    answer = http.client.HTTPResponse(connection)
    answer.begin()
    answer.read()
    return answer.status, answer.msg


# --- a database with one writer ---------------------------------------------------------------------------------


def join_database(site: Site, name: str) -> WebNode:
    """Join a database with an agent that answers its health check."""
    server = LineServer.start(port=5432)
    agent = WebServer.start(server.address, HEALTH_PORT)
    site.also(agent)
    return site.join(server, name)


def test_database_keeps_its_writer_until_that_fails(tmp_path: Path) -> None:
    """Several clients connect during the reloads, so that some reach a worker which does not know the writer yet."""
    with started("database", tmp_path) as site:
        balancer, writer = site.balancer, join_database(site, "db3")
        with socket.create_connection((balancer.address, site.port), 30) as earliest:  # it waits for the first choice
            earliest.sendall(b"ADDRESS\r\n")
            assert earliest.recv(100).decode().strip() == writer.address
        with LineClient(balancer.address, site.port) as session, ExitStack() as stack:
            clients = [stack.enter_context(site.requests(partial(write_to, site))) for _ in range(8)]
            second, first = join_database(site, "db2"), join_database(site, "db1")
            for _ in range(10):
                assert balancer.daemon.command("reload").returncode == 0
            assert session.ask("ADDRESS") == writer.address
        assert [(each.turns, each.failed) for each in clients] == [([writer.address], ())] * len(clients)

        site.settle()
        with LineClient(balancer.address, site.port) as session:
            assert session.ask("ADDRESS") == writer.address
            writer.agent.set_tags(state="maint")
            balancer.until(lambda: not balancer.running_server("db3", "database").up, "the maintenance")
            assert write_to(site) == first.address
            with pytest.raises(ConnectionError):
                session.ask("WRITE")

        site.kill(first)
        balancer.until(lambda: not balancer.running_server("db1", "database").up, "the failure")
        assert write_to(site) == second.address
        site.also(WebServer.start(first.address, HEALTH_PORT))
        balancer.until(lambda: balancer.running_server("db1", "database").up, "the check to pass again")
        assert write_to(site) == second.address
        assert balancer.daemon.command("reload").returncode == 0
        assert write_to(site) == second.address
        site.settle()
        assert site.drift() == []


# --- Redis by role ----------------------------------------------------------------------------------------------


def send_directly(node: WebNode, word: str) -> None:
    """Send a word to the server itself, without the balancer."""
    with LineClient(node.address, 6379) as client:
        assert client.ask(word) == "+OK"


def join_redis(site: Site, word: str) -> WebNode:
    """Join a Redis whose role has been set before."""
    server = LineServer.start(port=6379)
    with LineClient(server.address, 6379) as client:
        client.ask(word)
    return site.join(server)


def test_redis_writes_go_only_to_the_master(tmp_path: Path) -> None:
    """No replica gets one after its join, after a reload, or while there is no master."""
    with started("redis", tmp_path) as site:
        master, replica = join_redis(site, "PROMOTE"), join_redis(site, "DEMOTE")
        site.balancer.until(lambda: not site.balancer.daemon.server(replica.name, "redis")["up"], "the replica's check")
        before = site.reloads()
        without_master = []
        with site.requests(partial(write_to, site)) as requests:
            third = join_redis(site, "DEMOTE")
            site.edit("shutdown-sessions", "shutdown-sessions maxconn 900")
            begin = time.monotonic()
            master.server.kill()
            send_directly(third, "PROMOTE")
            site.balancer.until(lambda: third.address in requests.servers_since(begin), "writes to the new master")
            without_master.append((begin - 1.0, time.monotonic()))
        assert site.reloads() - before == 1, site.reasons()
        assert requests.turns == [master.address, third.address]
        assert [request for request in requests.made if "READONLY" in request.failure] == []
        assert requests.failed_outside(without_master) == []
        assert site.drift() == []


# --- API servers ------------------------------------------------------------------------------------------------


def test_apiserver_passes_tls_through(tmp_path: Path) -> None:
    """Only a crash fails requests, and only the running ones, although checks have an interval of 10 s."""
    certificate = Certificate.make(tmp_path, "kubernetes", "127.0.0.1")
    pem = tmp_path / "kubernetes.pem"
    pem.write_text(certificate.bundle, encoding="ascii")
    with started("apiserver", tmp_path) as site:

        def join() -> WebNode:
            return site.join(WebServer.start(free_address(), 6443, pem))

        client = TlsClient(site.balancer.address, site.port, certificate)
        one, two = join(), join()
        before = site.reloads()
        with site.requests(partial(client.answering, "kubernetes")) as requests:
            three = join()
            site.leave(one)
            left = time.monotonic()
            site.balancer.until(lambda: three.address in requests.servers_since(left), "requests to the new server")
            crashed = time.monotonic()
            two.server.kill()
            count = len(requests.made)
            site.balancer.until(lambda: len(requests.made) > count + 50, "more requests")
        assert site.reloads() == before, site.reasons()
        assert one.address not in requests.servers_since(left)
        assert requests.failed_outside([(crashed - UNDER_WAY_S, crashed + 1.0)]) == []
        assert site.drift() == []


# --- a TLS edge -------------------------------------------------------------------------------------------------


def test_edge_serves_two_services_over_tls(tmp_path: Path) -> None:
    """The example has a redirect, HTTP/2, HSTS, compression, and a limit for each client."""
    certificate = Certificate.make(tmp_path, "www.example.org", "127.0.0.1")
    (tmp_path / "tls").mkdir()
    (tmp_path / "tls" / "site.pem").write_text(certificate.bundle, encoding="ascii")
    with started("edge", tmp_path) as site:
        address = site.balancer.address
        client = TlsClient(address, port_here(443), certificate)
        api = site.balancer.add_web(role="api")
        web = site.join(WebServer.start())
        for host, node in (("www.example.org", web), ("API.example.org:443", api)):
            site.balancer.until(lambda host=host: client.ask(host)[0] == 200, f"a server for {host}")
            assert client.answering(host) == node.address
        assert redirect_of(address, site.balancer.haproxy.port) == (301, "https://www.example.org/")
        with client.connect("h2", "http/1.1") as connection:
            assert connection.selected_alpn_protocol() == "h2"
            assert http2_status(connection, "www.example.org") == 200
        _, headers = client.ask("www.example.org")
        assert headers["strict-transport-security"] == "max-age=31536000"
        greedy = TlsClient(address, client.port, certificate, source=free_address())
        with greedy.connect() as connection:
            statuses = [get_over(connection, "www.example.org")[0] for _ in range(301)]
            assert set(statuses[:300]) == {200}
        assert greedy.ask("www.example.org")[0] == 429
        assert client.ask("www.example.org")[0] == 200, "another client is not limited"
        site.edit("expire 30s", "expire 40s")
        assert greedy.ask("www.example.org")[0] == 200, "a reload empties the table"


def redirect_of(address: str, port: int) -> tuple[int, str | None]:
    """Return status and target of the answer over plain HTTP."""
    connection = http.client.HTTPConnection(address, port, timeout=30)
    connection.request("GET", "/", headers={"Host": "www.example.org"})
    answer = connection.getresponse()
    connection.close()
    return answer.status, answer.getheader("Location")


def http2_status(connection: socket.socket, host: str) -> int:
    """Send one GET over HTTP/2 (RFC 9113, with the headers of RFC 7541); return the status."""
    get_https_root = b"\x82\x87\x84"  # three entries of the static table
    headers = get_https_root + b"\x41" + bytes([len(host)]) + host.encode()
    settings, end_of_all = frame(4, 0, 0, b""), 0x1 | 0x4
    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + settings + frame(1, end_of_all, 1, headers))
    received = connection.makefile("rb")
    for _ in itertools.repeat(None, 20):
        length, kind = int.from_bytes(received.read(3)), received.read(6)[0]
        payload = received.read(length)
        if kind == 1:
            return {0x88: 200}.get(payload[0], 0)
    return 0


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    """Return a frame of HTTP/2."""
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


# --- sticky cookies ---------------------------------------------------------------------------------------------


def visit(site: Site, cookie: str) -> tuple[str, str]:
    """Send a GET with this cookie; return the server's address, and the cookie of the answer or else the old one."""
    connection = http.client.HTTPConnection(site.balancer.address, site.balancer.haproxy.port, timeout=30)
    try:
        connection.request("GET", "/", headers={"Cookie": cookie} if cookie else {})
        answer = connection.getresponse()
        answer.read()
        if answer.status != 200:
            raise RequestFailedError(f"status {answer.status}")
        given = answer.getheader("Set-Cookie", cookie).partition(";")[0]
        return str(answer.getheader("x-backend-ip")), given
    finally:
        connection.close()


def test_new_server_gets_a_dynamic_cookie(tmp_path: Path) -> None:
    """HAProxy 2.6 gives it no cookie at run time, so each join is a reload there."""
    with Site("lab", tmp_path) as site:
        site.balancer.edit_template(extending(backend="cookie SRV insert indirect dynamic\ndynamic-cookie-key shared"))
        site.start()
        before = site.reloads()
        nodes = [site.join(WebServer.start()), site.join(WebServer.start())]
        given = dict(visit(site, "") for _ in range(8))
        assert given.keys() == {node.address for node in nodes}
        for node in nodes:
            assert re.fullmatch(r"SRV=[0-9a-f]{16}", given[node.address])
            assert {visit(site, given[node.address]) for _ in range(4)} == {(node.address, given[node.address])}
        assert site.reloads() - before == (0 if version(site) >= COOKIES_AT_RUN_TIME else 2)


def version(site: Site) -> tuple[int, int]:
    """Return the version of the running HAProxy."""
    major, minor, *_ = site.balancer.running().version.split(".")
    return int(major), int(minor.partition("-")[0])


# --- a lab's file -----------------------------------------------------------------------------------------------


def test_lab_with_retries_fails_no_get(tmp_path: Path) -> None:
    """This holds for a crash too."""
    with started("lab", tmp_path) as site:
        one, two = site.join(WebServer.start()), site.join(WebServer.start())
        before = site.reloads()
        with site.requests(partial(get, site)) as requests:
            site.join(WebServer.start())
            site.edit(" check\n", " check inter 1s\n")
            site.break_and_mend()
            site.set_weight(50)
            site.leave(one)
            two.server.kill()
            site.join(WebServer.start())
        assert site.reloads() - before == 1, site.reasons()
        assert requests.failed == ()
        assert site.drift() == []


SECOND_BACKEND = """
backend sockets
    timeout tunnel 1h
{% for server in services[0].servers %}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight {{ server.weight }} check
{% endfor %}
"""


def test_second_backend_over_the_same_servers_follows_by_reloads(tmp_path: Path) -> None:
    """The text of a backend that is no service depends on the servers, so each join and each leave is a reload."""
    with Site("lab", tmp_path) as site:
        by_path = "    use_backend sockets if { path_beg /ws }\n    default_backend nodes\n"
        text = site.source.replace("    default_backend nodes\n", by_path) + SECOND_BACKEND
        site.balancer.edit_template(text)
        site.start()
        before = site.reloads()
        one, two = site.join(WebServer.start()), site.join(WebServer.start())
        assert site.reloads() - before == 2, site.reasons()
        assert {get(site, "/ws") for _ in range(8)} == {one.address, two.address}
        site.leave(one)
        assert {get(site, "/ws") for _ in range(8)} == {two.address}
        assert site.reloads() - before == 3, site.reasons()
        assert site.drift() == []


def test_ported_examples_pass_rosterd_check(tmp_path: Path) -> None:
    """The templates of all examples are valid without a change."""
    templates = sorted(EXAMPLES.glob("*/haproxy.cfg.j2"))
    assert len(templates) > 1
    for template in templates:
        directory = tmp_path / template.parent.name
        directory.mkdir()
        certificate = Certificate.make(directory, "www.example.org", "127.0.0.1")
        (directory / "tls").mkdir()
        (directory / "tls" / "site.pem").write_text(certificate.bundle, encoding="ascii")
        with Site(template.parent.name, directory) as site:
            found = site.balancer.daemon.command("check")
            assert found.returncode == 0, found.stderr
            expected = ("certificate", *(("`backup`", "hard-stop-after") if template.parent.name == "database" else ()))
            assert [line for line in found.stderr.splitlines() if not any(word in line for word in expected)] == []
