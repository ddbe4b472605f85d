"""Clients of the admin interface that send nothing do not disturb traffic or other clients."""

import http.client
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from testbed.balancer import STATS_PORT, Balancer, until

STALLS_FOR_S = 5.0
"""After this time without a received byte, the daemon has stopped reading."""

FEW_DESCRIPTORS = ("sh", "-c", 'ulimit -n 64; exec "$@"', "sh")


@contextmanager
def idle_clients(address: tuple[str, int], number: int) -> Iterator[None]:
    """Open this number of connections and send nothing; a connection that the daemon closes is not opened again."""
    visitors: list[socket.socket] = []
    try:
        for _ in range(number):
            visitor = socket.socket()
            visitors.append(visitor)
            visitor.setblocking(False)
            visitor.connect_ex(address)  # the kernel completes the connection, whether the daemon accepts it or not
        yield
    finally:
        for visitor in visitors:
            visitor.close()


def readiness(balancer: Balancer, query: str = "") -> int:
    """Return the status of `/readyz`; 0 for a connection that was closed."""
    connection = http.client.HTTPConnection(*balancer.daemon.admin, timeout=20)
    try:
        connection.request("GET", f"/readyz{query}")
        return connection.getresponse().status
    except ConnectionError, http.client.BadStatusLine:
        return 0
    finally:
        connection.close()


def open_descriptors(balancer: Balancer) -> int:
    """Return the number of the daemon's open descriptors."""
    return len(list(Path(f"/proc/{balancer.daemon.pid}/fd").iterdir()))


def test_new_node_is_served_while_idle_clients_outnumber_the_descriptors(tmp_path: Path) -> None:
    with Balancer(tmp_path) as balancer:
        balancer.daemon.prefix = FEW_DESCRIPTORS
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        mark = balancer.daemon.mark()
        with idle_clients(balancer.daemon.admin, 250), balancer.traffic():
            joins = balancer.add_web()
            until(
                lambda: joins.address in balancer.answering(),
                f"{joins.name} to serve",
                60,
                details=balancer.daemon.tail,
            )
            until(lambda: readiness(balancer) == 200, "/readyz to answer")
            assert open_descriptors(balancer) < 64
            assert balancer.daemon.mark() - mark < 200
        limited = balancer.daemon.events("visitors.limited")
        assert limited[0]["descriptors"] == 64


def test_readiness_is_answered_while_idle_clients_use_all_connections(tmp_path: Path) -> None:
    """The limit is low, since a busy machine does not accept 200 connections before the first ones time out."""
    with Balancer(tmp_path) as balancer:
        balancer.daemon.prefix = FEW_DESCRIPTORS
        balancer.start()
        balancer.wait_served(balancer.add_web())
        for _ in range(3):
            with idle_clients(balancer.daemon.admin, 100):
                balancer.daemon.wait_event("visitors.crowded")
                assert readiness(balancer) == 200


def test_idle_clients_of_the_statistics_page_use_no_connection_of_the_traffic(tmp_path: Path) -> None:
    with Balancer(tmp_path, {"proxy": {"maxconn": 200}}) as balancer:
        balancer.start()
        balancer.wait_served(balancer.add_web())
        with idle_clients((balancer.address, STATS_PORT), 300):
            until(lambda: connections(balancer) >= 100, "the idle clients to be connected")
            with balancer.traffic() as load:
                until(lambda: len(load.samples) >= 100, "traffic")


def connections(balancer: Balancer) -> int:
    """Return the number of connections of HAProxy's worker."""
    lines = dict(line.split(": ", 1) for line in balancer.haproxy.ask("show info").splitlines() if ": " in line)
    return int(lines["CurrConns"])


FOLLOW = b"GET /v1/events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n"
UPGRADE = b"Connection: upgrade\r\nUpgrade: websocket\r\n"
REQUESTS = 1000 * b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
MAX_TAKEN = 32 * 1024 * 1024
"""Bytes; the kernel's buffers take some of them."""


@pytest.mark.parametrize("head", [FOLLOW, FOLLOW + UPGRADE], ids=["requests", "upgrade"])
def test_daemon_stores_a_limited_number_of_bytes_that_follow_a_request(head: bytes, tmp_path: Path) -> None:
    """A stream of events does not end, so bytes after its request would stay in memory."""
    with Balancer(tmp_path) as balancer:
        balancer.daemon.start()
        taken = 0
        with socket.create_connection(balancer.daemon.admin, 20) as visitor:
            visitor.sendall(head + b"\r\n")
            assert visitor.recv(4096).startswith(b"HTTP/1.1 200 ")
            visitor.settimeout(STALLS_FOR_S)
            with suppress(TimeoutError):
                while taken < MAX_TAKEN:
                    taken += visitor.send(REQUESTS)
            assert readiness(balancer) == 503
        assert taken < MAX_TAKEN


def test_service_without_a_server_that_serves_is_not_ready(tmp_path: Path) -> None:
    with Balancer(tmp_path) as balancer:
        balancer.start()
        assert readiness(balancer) == 200
        assert readiness(balancer, "?service=nodes") == 503
        answer = balancer.daemon.get("/readyz?service=nodes")
        assert answer == {
            "ready": False,
            "reasons": ["no server of the service nodes serves"],
            "not_serving": ["nodes"],
        }
        web = balancer.add_web()
        balancer.wait_served(web)
        until(lambda: readiness(balancer, "?service=nodes") == 200, "the service to be ready")
        assert balancer.daemon.get("/readyz") == {"ready": True, "reasons": [], "not_serving": []}
        assert readiness(balancer, "?service=other") == 404
        web.server.kill()
        until(lambda: readiness(balancer, "?service=nodes") == 503, "the service to be unready")
        assert readiness(balancer) == 200
