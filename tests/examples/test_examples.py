"""Each folder of examples/ on a real balancer: the claims of its README are tested.

The settings are those of the examples; only the binds differ, since each test has an address of its own and
ports that need no root.
"""

import csv
import http.client
import socket
import ssl
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from testbed.balancer import Balancer, WebNode
from tests.support.certificate import Certificate
from tests.support.line_server import LineClient, LineServer
from tests.support.ported import EXAMPLES, placed, port_here, settings_of

TEST = "test_example_"
PORTED = frozenset({"apiserver", "database", "edge", "lab", "redis"})
"""The examples in test_ported_templates.py."""


@contextmanager
def running(example: str, directory: Path) -> Iterator[Balancer]:
    """Run a balancer with an example's settings; its web nodes end with it."""
    with Balancer(directory) as balancer:
        balancer.settings |= {
            key: {**balancer.settings.get(key, {}), **value} if isinstance(value, dict) else value
            for key, value in placed(settings_of(example), balancer.address).items()
        }
        if "tls" in balancer.settings:
            balancer.settings["tls"]["certificates"] = str(directory / "tls")
        balancer.write_settings()
        balancer.start()
        yield balancer


def test_every_example_is_tested_and_listed() -> None:
    """Each folder has settings and a README, a test here, and a row in the list of examples."""
    folders = {path.name for path in EXAMPLES.iterdir() if path.is_dir()}
    folders -= {"compose", "own-config", "own-image"}  # they need a container engine: tests/e2e has them
    folders -= {"ansible"}  # tests/machines has it
    assert all((EXAMPLES / folder / name).exists() for folder in folders for name in ("rosterd.toml", "README.md"))
    tests = {name.removeprefix(TEST) for name in globals() if name.startswith(TEST)}
    assert folders == PORTED | {name.replace("_", "-") for name in tests}
    listed = (EXAMPLES / "README.md").read_text(encoding="utf-8")
    assert all(f"| [{folder}]({folder}/README.md) |" in listed for folder in folders)


# --- a web service ----------------------------------------------------------------------------------------------


def test_example_web(tmp_path: Path) -> None:
    """Servers are selected by their tag. None gets more concurrent requests than its limit, and all are answered."""
    limit = settings_of("web")["services"][0]["server_maxconn"]
    with running("web", tmp_path) as balancer:
        node = balancer.add_web()
        balancer.wait_served(node)
        with ThreadPoolExecutor(limit + 20) as clients:
            answers = list(clients.map(lambda _: balancer.get(path="/wait/1"), range(limit + 20)))
        assert {status for status, _, _ in answers} == {200}
        assert stat(balancer, node.name)["smax"] == f"{limit}"


def stat(balancer: Balancer, server: str) -> dict[str, str]:
    """Return a server's row in HAProxy's statistics."""
    table = balancer.haproxy.ask("show stat -1 4 -1").removeprefix("# ").strip().splitlines()
    return next(row for row in csv.DictReader(table) if row["svname"] == server)


# --- two services by host name ----------------------------------------------------------------------------------


def test_example_hosts(tmp_path: Path) -> None:
    """The Host header selects the service, without regard to case and port. Changes fail no request."""
    with running("hosts", tmp_path) as balancer:
        node, shop, mover = balancer.add_web(), balancer.add_web(role="shop"), balancer.add_web()
        balancer.wait_served(node, mover)
        for host in ("shop.example.org", "SHOP.example.org:8080"):
            wait_answered(balancer, [shop], host)
        assert balancer.answering(host="other.example.org") == addresses([node, mover])
        with balancer.traffic():
            mover.agent.set_tags(role="shop")
            wait_answered(balancer, [shop, mover], "shop.example.org")
            wait_answered(balancer, [node])


# --- zones ------------------------------------------------------------------------------------------------------


def test_example_zones(tmp_path: Path) -> None:
    """The servers of the balancer's zone get the requests; when they fail, the others do, and no request fails."""
    with running("zones", tmp_path) as balancer:
        balancer.agent.set_tags(role="balancer", zone="eu-1")
        near, far = balancer.add_web(zone="eu-1"), balancer.add_web(zone="eu-2")
        balancer.wait_served(near)
        wait_weight(balancer, far, 1)
        balancer.until(lambda: share(balancer, near, requests=50) > 0.9, "the requests to stay in the zone")
        with balancer.traffic():
            near.crash()
            balancer.until(lambda: balancer.answering() == {far.address}, "the other zone to answer")


# --- canary -----------------------------------------------------------------------------------------------------


def test_example_canary(tmp_path: Path) -> None:
    """The canary gets its share, then all requests, and none once it has failed; there is no reload."""
    with running("canary", tmp_path) as balancer:
        old, canary = balancer.add_web(), balancer.add_web(role="next")
        balancer.until(lambda: balancer.answering(100) == addresses([old, canary]), "both versions")
        worker = balancer.running().pid
        assert 0 < share(balancer, canary, requests=400) < 0.15
        with balancer.traffic(rate=20):
            main, following = balancer.settings["services"]
            balancer.write_settings({"services": [main, {**following, "canary_percent": 100}]})
            wait_answered(balancer, [canary])
            balancer.remove(canary)
            wait_answered(balancer, [old])
        assert balancer.running().pid == worker


def wait_weight(balancer: Balancer, node: WebNode, weight: int) -> None:
    """Wait until HAProxy gives a server this weight."""

    def has_weight() -> bool:
        server = balancer.running_server(node.name)
        return server is not None and server.weight == weight

    balancer.until(has_weight, f"{node.name} to have the weight {weight}")


def share(balancer: Balancer, node: WebNode, requests: int) -> float:
    """Return the share of a node in this number of requests."""
    by = Counter(balancer.get()[2]["x-backend-ip"] for _ in range(requests))
    return by[node.address] / requests


def wait_answered(balancer: Balancer, nodes: Iterable[WebNode], host: str = "balancer") -> None:
    """Wait until exactly these nodes answer for a host."""
    wanted = addresses(nodes)
    balancer.until(lambda: balancer.answering(host=host) == wanted, f"{sorted(wanted)} to answer for {host}")


def addresses(nodes: Iterable[WebNode]) -> set[str]:
    """Return the addresses of the nodes."""
    return {node.address for node in nodes}


# --- sticky sessions --------------------------------------------------------------------------------------------


@dataclass
class Visitor:
    """A client with a cookie."""

    balancer: Balancer
    cookie: str = ""
    seen: list[str] = field(default_factory=list)

    def visit(self) -> str:
        """Send one request and return the address of the server that answered."""
        connection = http.client.HTTPConnection(self.balancer.address, self.balancer.haproxy.port, timeout=30)
        try:
            connection.request("GET", "/", headers={"Cookie": self.cookie} if self.cookie else {})
            answer = connection.getresponse()
            assert answer.status == 200
            answer.read()
            given = answer.getheader("Set-Cookie")
            assert bool(given) is not bool(self.cookie), "only a client without a cookie gets one"
            self.cookie = self.cookie or str(given).partition(";")[0]
            return str(answer.getheader("x-backend-ip"))
        finally:
            connection.close()


def test_example_sticky(tmp_path: Path) -> None:
    """A client stays at one server, also when another one joins."""
    with running("sticky", tmp_path) as balancer:
        nodes = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*nodes)
        visitors = [Visitor(balancer) for _ in range(9)]
        servers = visits(visitors)
        assert set(servers) == addresses(nodes)
        with balancer.traffic():
            assert visits(visitors) == visits(visitors) == servers

            late = balancer.add_web()
            balancer.wait_served(late)
            assert balancer.daemon.events("runtime.command_rejected") == []
            assert visits(visitors) == servers


def visits(visitors: Sequence[Visitor]) -> list[str]:
    """Send one request from each client; return the addresses of the servers that answered."""
    return [visitor.visit() for visitor in visitors]


# --- TLS --------------------------------------------------------------------------------------------------------


def test_example_tls(tmp_path: Path) -> None:
    """HTTPS has the certificate of the folder, HTTP is redirected to it, and a new certificate needs no reload."""
    certificates = tmp_path / "tls"
    certificates.mkdir()
    address = "127.0.0.1"
    first, second = (Certificate.make(tmp_path, name, address) for name in ("first.example", "second.example"))
    (certificates / "site.pem").write_text(first.bundle, encoding="ascii")
    with running("tls", tmp_path) as balancer:
        node = balancer.add_web()
        balancer.until(lambda: https(balancer, first)[0] == 200, "the server over HTTPS")
        status, body = https(balancer, first)
        assert (status, "x-forwarded-proto: https" in body.lower()) == (200, True)
        assert node.name in balancer.running_names()

        port = balancer.haproxy.port
        for host, target in (("", ""), (f":{port}", f":{port_here(443)}")):
            plain = http.client.HTTPConnection(balancer.address, port, timeout=30)
            plain.request("GET", "/path?query", headers={"Host": f"site.example{host}"})
            answer = plain.getresponse()
            assert (answer.status, answer.getheader("Location")) == (301, f"https://site.example{target}/path?query")
            plain.close()

        worker = balancer.known_worker
        (certificates / "site.pem").write_text(second.bundle, encoding="ascii")
        balancer.until(lambda: _shown(balancer, second), "the new certificate")
        assert https(balancer, second)[0] == 200
        assert balancer.known_worker == worker


def https(balancer: Balancer, certificate: Certificate) -> tuple[int, str]:
    """Send a request over TLS to a server that must have this certificate; return status and body."""
    name = certificate.certificate.stem
    raw = socket.create_connection((balancer.address, port_here(443)), timeout=30)
    with certificate.client_context().wrap_socket(raw, server_hostname=name) as connection:
        connection.sendall(f"GET / HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n\r\n".encode())
        answer = http.client.HTTPResponse(connection)
        answer.begin()
        return answer.status, answer.read().decode()


def _shown(balancer: Balancer, certificate: Certificate) -> bool:
    """True if the balancer has this certificate."""
    try:
        https(balancer, certificate)
    except ssl.SSLError, OSError:
        return False
    return True


# --- TCP --------------------------------------------------------------------------------------------------------


def test_example_tcp(tmp_path: Path) -> None:
    """Each service has its own port and its own check; HAProxy listens on no HTTP port."""
    with running("tcp", tmp_path) as balancer:
        redis = [line_node(balancer, "redis", 6379) for _ in range(2)]
        postgres = [line_node(balancer, "postgres", 5432) for _ in range(2)]
        balancer.until(lambda: connected_to(balancer, 6379) == addresses(redis), "Redis")
        balancer.until(lambda: connected_to(balancer, 5432) == addresses(postgres), "PostgreSQL")
        for node, port in ((redis[0], 6379), (postgres[0], 5432)):
            with LineClient(node.address, port) as client:
                client.ask("FAIL")
        balancer.until(lambda: connected_to(balancer, 6379) == {redis[1].address}, "the check of Redis")
        assert connected_to(balancer, 5432) == addresses(postgres), "the check of PostgreSQL only connects"
        with pytest.raises(ConnectionRefusedError):
            balancer.get()


def line_node(balancer: Balancer, role: str, port: int) -> WebNode:
    """Add a member with this role and a line server."""
    return balancer.add_web_agent(LineServer.start(port=port), tags={"role": role})


def connected_to(balancer: Balancer, port: int) -> set[str]:
    """Return the addresses of the servers behind some connections to a port of the balancer."""
    found = set()
    for _ in range(8):
        try:
            with LineClient(balancer.address, port) as client:
                found.add(client.ask("ADDRESS"))
        except OSError:
            found.add("no server")
    return found
