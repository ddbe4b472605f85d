"""TCP services on a real balancer: own ports, changes of servers, and connections that last."""

import socket
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from testbed.balancer import Balancer, WebNode, throughout
from testbed.loopback import free_port
from tests.support.line_server import LineClient, LineServer

PORT = 6379
ROLE = "cache"
PAUSE_S = 0.004
MOST_CONNECTIONS = 20_000
NONE = "no server"
"""Stands for a connection that no server has answered."""
NODES = {"name": "nodes", "match": {"role": "backend"}}


def cache(bind: str, **changes: object) -> dict[str, Any]:
    """Return the settings of a service with a protocol like that of Redis."""
    check = {"send": "PING\r\n", "expect": "+PONG", "interval_s": 0.2}
    given = {"name": "cache", "mode": "tcp", "bind": bind, "match": {"role": ROLE}, "port": PORT, "check": check}
    return given | changes


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A balancer with an HTTP service and a TCP service, each with one server that stays."""
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        made.settings["services"] = [NODES, cache(f"{made.address}:{PORT}")]
        made.write_settings()
        made.start()
        made.wait_served(made.add_web())
        add(made)
        yield made


@pytest.fixture
def balancer(shared: Balancer) -> Iterator[Balancer]:
    """The balancer; afterwards it is ready again, and has the same servers as before."""
    before = shared.running_names("cache")
    yield shared
    shared.until(lambda: shared.running_names("cache") == before, "the same servers as before")
    shared.wait_converged()
    shared.wait_ready()


def add(balancer: Balancer, **tags: str) -> WebNode:
    """Add a server to the TCP service; return when connections reach it."""
    server = LineServer.start(port=PORT)
    node = balancer.add_web_agent(server, tags={"role": ROLE, **tags})
    balancer.wait_joined(node)
    balancer.until(lambda: node.address in answering(balancer), f"connections to reach {node.name}")
    return node


@contextmanager
def added(balancer: Balancer, **tags: str) -> Iterator[WebNode]:
    """Add a server to the TCP service meanwhile."""
    node = add(balancer, **tags)
    try:
        yield node
    finally:
        leave(balancer, node)


def leave(balancer: Balancer, node: WebNode) -> None:
    """Make a node leave the service, and end it when HAProxy does not have it any more."""
    node.agent.set_tags(role="elsewhere")
    balancer.until(lambda: node.name not in balancer.running_names("cache"), f"{node.name} to be out of HAProxy")
    node.close()


def answering(balancer: Balancer, connections: int = 12, port: int = PORT) -> set[str]:
    """Open some connections and return the addresses of the servers that answered; `NONE` for a failed one."""
    found = set()
    for _ in range(connections):
        try:
            with LineClient(balancer.address, port) as client:
                found.add(client.ask("ADDRESS"))
        except OSError:
            found.add(NONE)
    return found


@dataclass
class Connections:
    """Connections made one after the other: their number, their servers by address, and the failures."""

    made: int = 0
    by: dict[str, int] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)


@contextmanager
def connections(balancer: Balancer) -> Iterator[Connections]:
    """Open connections meanwhile, and fail if one of them failed."""
    found, stop = Connections(), threading.Event()

    def connect() -> None:
        while not stop.is_set() and found.made < MOST_CONNECTIONS:
            found.made += 1
            try:
                with LineClient(balancer.address, PORT) as client:
                    server = client.ask("ADDRESS")
                    found.by[server] = found.by.get(server, 0) + 1
            except OSError as error:
                found.failures.append(f"{time.strftime('%X')} {error!r}")
            time.sleep(PAUSE_S)

    thread = threading.Thread(target=connect)
    thread.start()
    try:
        balancer.until(lambda: found.made > 20, "connections")
        yield found
    finally:
        stop.set()
        thread.join()
    assert found.made > 20
    assert found.failures == []


# --- changes of servers -----------------------------------------------------------------------------------------


def test_servers_are_added_changed_and_removed_without_a_reload(balancer: Balancer) -> None:
    """No connection fails."""
    worker = balancer.running().pid
    with connections(balancer) as made:
        with added(balancer) as node:
            first = balancer.running_server(node.name, "cache")
            assert first is not None
            assert (first.port, first.weight, first.up) == (PORT, 100, True)
            node.agent.set_tags(weight="7")
            balancer.until(lambda: balancer.running_server(node.name, "cache").weight == 7, "the weight")  # type: ignore[union-attr]
        assert made.by[node.address] > 0
    assert balancer.running().pid == worker
    assert balancer.daemon.events("runtime.command_rejected") == []


def test_server_that_is_added_at_run_time_is_written_into_the_file(balancer: Balancer) -> None:
    with added(balancer) as node:
        balancer.wait_converged()
        text = balancer.haproxy.config.read_text(encoding="utf-8")
        assert f"server {node.name} {node.address}:{PORT} id " in text.partition("listen cache\n")[2]


def test_connection_is_kept_when_its_server_leaves(balancer: Balancer) -> None:
    """New connections go to other servers, and the server is removed after the end of the old one."""
    with added(balancer) as node, to(balancer, node.address) as client:
        node.agent.set_tags(state="drain")
        balancer.until(lambda: balancer.running_server(node.name, "cache").weight == 0, "the drain")  # type: ignore[union-attr]
        assert node.address not in answering(balancer)
        assert client.ask("ADDRESS") == node.address
        node.agent.set_tags(role="elsewhere")
        throughout(lambda: node.name in balancer.running_names("cache"), 0.5, "the server with its connection")
        assert client.ask("still there?") == "still there?"


@contextmanager
def to(balancer: Balancer, address: str) -> Iterator[LineClient]:
    """Yield a connection to this server through the balancer."""
    client = LineClient(balancer.address, PORT)
    for _ in range(50):
        if client.ask("ADDRESS") == address:
            break
        client.close()
        client = LineClient(balancer.address, PORT)
    with client:
        yield client


# --- failures of servers ----------------------------------------------------------------------------------------


def test_no_connection_fails_when_a_server_is_killed(balancer: Balancer) -> None:
    """The server refuses connections, so HAProxy tries another one before a check has failed."""
    with added(balancer) as node:
        node.server.kill()
        with connections(balancer) as made:
            balancer.until(lambda: made.made > 100, "more connections")
        assert node.address not in made.by


def test_check_finds_a_server_that_accepts_connections_and_sends_a_wrong_answer(balancer: Balancer) -> None:
    with added(balancer) as node:
        directly = (node.address, PORT)
        with LineClient(*directly) as client:
            client.ask("FAIL")
        balancer.until(lambda: node.address not in answering(balancer), "its check to fail")
        balancer.until(lambda: not balancer.daemon.server(node.name, "cache")["up"], "the server as down in the status")
        with LineClient(*directly) as client:
            client.ask("MEND")
        balancer.until(lambda: node.address in answering(balancer), "its check to pass")


def test_member_at_the_address_and_port_of_the_service_itself_is_barred(balancer: Balancer) -> None:
    """HAProxy would connect to itself without end."""
    mark = balancer.daemon.mark()
    neighbour = balancer.add_neighbour("circle", {"role": ROLE})
    line = balancer.daemon.wait_event("server.barred", mark, server="circle")
    assert line["reason"] == f"{balancer.address} port {PORT} is the balancer's own"
    assert "circle" not in balancer.running_names("cache")
    neighbour.close()


# --- edits ------------------------------------------------------------------------------------------------------


@contextmanager
def edited(balancer: Balancer, *services: Mapping[str, Any]) -> Iterator[int]:
    """Write settings with these services meanwhile; yield the mark of the log before the edit."""
    mark = balancer.daemon.mark()
    balancer.write_settings({"services": list(services)})
    try:
        yield mark
    finally:
        balancer.write_settings()
        balancer.wait_converged()


def test_no_connection_fails_in_a_reload(balancer: Balancer) -> None:
    """The port is open all the time, and an old connection stays with the old worker."""
    before = balancer.running().pid
    with connections(balancer), LineClient(balancer.address, PORT) as client:
        server = client.ask("ADDRESS")
        changed = cache(f"{balancer.address}:{PORT}", balance="leastconn")
        with edited(balancer, NODES, changed) as mark:
            balancer.daemon.wait_event("proxy.reloaded", mark)
            balancer.until(lambda: balancer.running().pid != before, "the new worker")
            assert client.ask("ADDRESS") == server


def test_service_with_a_port_of_its_own_is_added_and_removed_by_an_edit(balancer: Balancer) -> None:
    """It has the same servers as the other TCP service. No connection and no HTTP request fails."""
    port = free_port(balancer.address)
    second = cache(f"{balancer.address}:{port}", name="second", check={"interval_s": 0.2})
    with (
        balancer.traffic(),
        connections(balancer),
        edited(balancer, NODES, cache(f"{balancer.address}:{PORT}"), second),
    ):
        balancer.until(lambda: NONE not in answering(balancer, 3, port), "the second port")
        assert answering(balancer, port=port) == answering(balancer)
    balancer.until(lambda: answering(balancer, 1, port) == {NONE}, "the second port to be closed")


def test_edit_with_a_port_in_use_is_rejected_before_the_reload(balancer: Balancer) -> None:
    """`haproxy -c` does not find the mistake. No connection fails."""
    with socket.socket() as other:
        other.bind((balancer.address, 0))
        other.listen()
        taken = f"{balancer.address}:{other.getsockname()[1]}"
        second = cache(taken, name="second")
        with (
            connections(balancer),
            edited(balancer, NODES, cache(f"{balancer.address}:{PORT}"), second) as mark,
        ):
            line = balancer.daemon.wait_event("config.candidate_rejected", mark)
            assert f"bind {taken}: the port" in line["error"]
            assert balancer.daemon.events("proxy.reloaded", mark) == []


def test_haproxy_opens_no_http_port_without_an_http_service(balancer: Balancer) -> None:
    """The TCP service is served without interruption."""
    with connections(balancer), edited(balancer, cache(f"{balancer.address}:{PORT}")) as mark:
        balancer.daemon.wait_event("proxy.reloaded", mark)
        with pytest.raises(ConnectionRefusedError):
            LineClient(balancer.address, balancer.haproxy.port)


# --- one node in two services -----------------------------------------------------------------------------------


def test_node_serves_two_services_at_different_ports_and_can_be_drained_in_one(tmp_path: Path) -> None:
    """The tag `port` applies to the web service only."""
    with Balancer(tmp_path) as balancer:
        bind = f"{balancer.address}:{PORT}"
        balancer.settings["services"] = [NODES, cache(bind, match={"role": "backend"}, min_servers=0)]
        balancer.write_settings()
        balancer.start()
        lines = LineServer.start(port=PORT)
        try:
            node = balancer.add_web(lines.address)
            balancer.wait_served(node)
            balancer.until(lambda: answering(balancer) == {node.address}, "connections to reach the other server")
            node.agent.set_tags(**{"state.cache": "drain"})
            balancer.until(lambda: answering(balancer) == {NONE}, "the drain of one service")
            assert balancer.answering() == {node.address}
            assert [balancer.daemon.server(node.name, each)["state"] for each in ("nodes", "cache")] == [
                "ready",
                "drain",
            ]
            node.agent.set_tags("state.cache")
            balancer.until(lambda: answering(balancer) == {node.address}, "connections to the node again")
        finally:
            lines.kill()
