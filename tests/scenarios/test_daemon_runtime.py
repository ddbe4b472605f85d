"""Servers change at run time: no request is lost, manual states stay, and refused commands lead to a reload."""

import http.client
import os
import signal
import socket
import socketserver
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from rosterd.model import AdminState
from testbed.authority import authority
from testbed.balancer import SECOND_PORTS, Balancer, WebNode, throughout
from testbed.frozen import freeze
from testbed.haproxy_process import version_under_test
from testbed.shipped import SHIPPED_SOURCE

LONGEST_REQUEST_S = 60.0
DRAIN_S = 8.0
SEEN_WITHIN_S = 90.0


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Balancer, WebNode]]:
    """A running balancer with one web node that stays."""
    with Balancer(tmp_path_factory.mktemp("b"), {"proxy": {"drain_timeout_s": DRAIN_S}}) as made:
        made.start()
        web = made.add_web()
        made.wait_served(web)
        yield made, web


@pytest.fixture
def balancer(shared: tuple[Balancer, WebNode]) -> Iterator[Balancer]:
    """The balancer; afterwards it is ready again."""
    yield shared[0]
    shared[0].wait_ready()
    shared[0].wait_served(shared[1])


@pytest.fixture
def web(balancer: Balancer) -> Iterator[WebNode]:
    """One more web node that is served."""
    node = balancer.add_web()
    balancer.wait_served(node)
    # Until then, a server that a probe has let in may be probed again, which adds commands.
    balancer.until(lambda: balancer.running_server(node.name).checked, "HAProxy's own check")
    yield node
    balancer.remove(node)


# --- leaving ----------------------------------------------------------------------------------------------------


def test_leaving_server_stays_until_its_last_request_has_finished(balancer: Balancer, web: WebNode) -> None:
    """It gets no new request."""
    mark = balancer.daemon.mark()
    with request_to(balancer, web) as request:
        web.agent.set_tags(role="elsewhere")
        balancer.until(lambda: balancer.running_server(web.name).weight == 0, "the drain")  # type: ignore[union-attr]
        balancer.until(lambda: leaving(balancer).get(web.name) == 1, "the status to count its request")
        assert web.address not in balancer.answering()
        assert request.is_alive()
        assert web.name in balancer.running_names()
    assert request.status == 200
    balancer.wait_gone(web.name)
    assert balancer.daemon.events("sessions.cut", mark) == []
    web.agent.set_tags(role="backend")
    balancer.wait_served(web)


@pytest.mark.parametrize(("method", "status_before_3_0"), [("GET", 200), ("POST", 502)])
def test_request_that_outlasts_the_drain_timeout_is_cut_and_logged(
    balancer: Balancer, web: WebNode, method: str, status_before_3_0: int
) -> None:
    """After `proxy.drain_timeout_s` the server is removed all the same, and the log has the number of its requests.

    HAProxy 2 sends safe requests again to another server, and answers others with 502. HAProxy 3 closes the
    connections of the clients without an answer.
    """
    mark = balancer.daemon.mark()
    with request_to(balancer, web, "/wait/20", method) as request:
        web.agent.set_tags(role="elsewhere")
        cut = balancer.daemon.wait_event("sessions.cut", mark)
        assert (cut["server"], cut["sessions"]) == (web.name, 1)
        balancer.wait_gone(web.name)
    assert request.status == (status_before_3_0 if version_under_test() < (3, 0) else 0)
    web.agent.set_tags(role="backend")
    balancer.wait_served(web)


def test_server_that_returns_during_its_drain_is_ready_again(balancer: Balancer, web: WebNode) -> None:
    """The server is not removed meanwhile, and its running request finishes."""
    mark = balancer.daemon.mark()
    with request_to(balancer, web) as request:
        web.agent.set_tags(role="elsewhere")
        balancer.until(lambda: balancer.running_server(web.name).weight == 0, "the drain")  # type: ignore[union-attr]
        web.agent.set_tags(role="backend")
        balancer.until(lambda: balancer.running_server(web.name).weight == 100, "the weight")  # type: ignore[union-attr]
    assert request.status == 200
    balancer.daemon.wait_event("servers.changed", mark, commands=[f"set server nodes/{web.name} weight 100"])
    commands = [line for event in balancer.daemon.events("servers.changed", mark) for line in event["commands"]]
    assert commands == [f"set server nodes/{web.name} weight {weight}" for weight in (0, 100)]


@pytest.mark.parametrize("end", ["left", "failed"])
def test_new_member_at_the_address_of_a_draining_server_serves_at_once(tmp_path: Path, end: str) -> None:
    """The old server has the same address and port; it gets no new request, and finishes its last one."""
    with Balancer(tmp_path, {"proxy": {"drain_timeout_s": 60.0}}) as balancer:
        balancer.start()
        other, old = balancer.add_web(), balancer.add_web()
        balancer.wait_served(other, old)
        with balancer.traffic(rate=200), request_to(balancer, old) as request:
            (old.agent.interrupt if end == "left" else old.agent.kill)()
            balancer.daemon.wait_event(f"member.{end}", member=old.name, within=SEEN_WITHIN_S)
            new = balancer.add_web_agent(old.server, "newcomer", ports=SECOND_PORTS)
            balancer.until(lambda: weight_of(balancer, new.name) == 100, "the new server's traffic")
            assert weight_of(balancer, old.name) == 0
            assert request.is_alive()
            balancer.until(lambda: sessions_of(balancer, new) > 0, "a request to the new server")
            balancer.until(lambda: leaving(balancer) == {old.name: 1}, "the request to be counted")
        assert request.status == 200
        balancer.wait_gone(old.name)
        displaced = balancer.daemon.events("server.displaced", server=old.name, by=new.name)
        assert len(displaced) == (1 if end == "failed" else 0)
        balancer.remove(new, other)


def test_new_member_at_the_address_of_the_last_server_is_checked_before_it_takes_over(tmp_path: Path) -> None:
    """While the old member is alive, the new one at the same address does not serve."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        old = balancer.add_web()
        balancer.wait_served(old)
        new = balancer.add_web_agent(old.server, "newcomer", ports=SECOND_PORTS)
        balancer.daemon.wait_event("server.displaced", server=new.name, by=old.name)
        with balancer.traffic(rate=200), request_to(balancer, old) as request:
            old.agent.interrupt()
            balancer.until(lambda: weight_of(balancer, new.name) == 100, "the new server's traffic")
            balancer.until(lambda: weight_of(balancer, old.name) == 0, "the end of the old server's traffic")
            assert request.is_alive()
        assert request.status == 200
        balancer.wait_gone(old.name)
        balancer.remove(new)


def test_no_request_fails_if_the_only_server_is_replaced_in_one_change(tmp_path: Path) -> None:
    with Balancer(tmp_path) as balancer:
        balancer.start()
        old = balancer.add_web()
        balancer.wait_served(old)
        new = balancer.add_web(role="waiting")
        balancer.wait_joined(new)
        with balancer.traffic(rate=500):
            balancer.write_settings({"services": [{"name": "nodes", "match": {"role": "waiting"}}]})
            balancer.wait_gone(old.name)
        assert balancer.answering() == {new.address}
        balancer.remove(new)


def test_last_server_is_kept_until_another_one_answers(tmp_path: Path) -> None:
    """The member has left the service, and its successor is announced before its web server listens.

    Status and log have the reason. The server is in the file, so it is kept over a reload and a restart of the daemon.
    """
    with Balancer(tmp_path) as balancer:
        balancer.start()
        old = balancer.add_web()
        balancer.wait_served(old)
        new = balancer.add_web(port="9")
        balancer.until(lambda: balancer.running_server(new.name) is not None, "the new server")
        with balancer.traffic(rate=200):
            mark = balancer.daemon.mark()
            old.agent.set_tags(role="elsewhere")
            held = balancer.daemon.wait_event("server.kept", mark)
            assert (held["server"], held["why"]) == (old.name, "left")
            assert balancer.daemon.server(old.name)["kept"] == "left"
            throughout(lambda: balancer.answering(4) == {old.address}, 2.0, "answers of the old server")
            reload_once(balancer)
            balancer.wait_converged()
            balancer.restart_daemon()
            balancer.wait_ready()
            balancer.wait_converged()
            assert f" {old.name} " in balancer.haproxy.config.read_text()
            throughout(
                lambda: balancer.answering(4) == {old.address}, 2.0, "answers of the old server after the restart"
            )
            new.agent.set_tags(port=str(new.server.port))
            balancer.wait_gone(old.name)
        assert balancer.answering() == {new.address}
        balancer.remove(new)


def test_service_is_scaled_up_and_down_without_a_reload(tmp_path: Path) -> None:
    """Each server gets requests at each size."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        pid = balancer.running().pid
        nodes: list[WebNode] = []
        for number in (4, 8, 2, 0, 3):
            nodes += [balancer.add_web() for _ in range(number - len(nodes))]
            balancer.remove(*nodes[number:])
            del nodes[number:]
            balancer.wait_served(*nodes)
            assert balancer.running_names() == {node.name for node in nodes}
            assert balancer.answering(64) == {node.address for node in nodes}
        assert balancer.running().pid == pid
        assert balancer.daemon.status()["reloads"] == 0
        balancer.remove(*nodes)


# --- manual -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("state", ["drain", pytest.param("maint", marks=pytest.mark.release)])
def test_manual_state_lasts_until_it_is_cleared_manually(balancer: Balancer, web: WebNode, state: str) -> None:
    """It is kept over changes of other servers, a reload and a restart of the daemon, and is shown in the status."""
    mark = balancer.daemon.mark()
    balancer.haproxy.ask(f"set server nodes/{web.name} state {state}")
    taken = balancer.daemon.wait_event("server.manual_state_set", mark)
    assert (taken["server"], taken["state"]) == (web.name, state)
    balancer.until(lambda: balancer.daemon.server(web.name)["manual_state"] == state, "the manual state in the status")
    balancer.wait_converged()

    other = balancer.add_web()
    balancer.wait_served(other)
    reload_once(balancer)
    balancer.until(lambda: state_of(balancer, web) is AdminState(state), "its state in the new worker")
    balancer.wait_converged()
    balancer.restart_daemon()
    balancer.wait_ready()
    assert state_of(balancer, web) is AdminState(state)
    assert web.address not in balancer.answering()
    shown = balancer.daemon.command("status").stdout
    assert any(web.name in line and f"{state} set manually" in line for line in shown.splitlines())

    balancer.haproxy.ask(f"set server nodes/{web.name} state ready")
    balancer.wait_served(web)
    balancer.until(lambda: balancer.daemon.server(web.name)["manual_state"] is None, "the end of the manual state")
    balancer.remove(other)


def test_manual_state_that_is_set_just_before_a_reload_is_kept(tmp_path: Path) -> None:
    """The daemon has not read HAProxy between command and reload. The same holds for a state that is cleared."""
    with Balancer(tmp_path, {"proxy": {"observe_interval_s": 600.0}}) as balancer:
        balancer.start()
        nodes = {state: balancer.add_web() for state in ("drain", "maint")}
        stays = balancer.add_web()
        balancer.wait_served(*nodes.values(), stays)
        for state, web in nodes.items():
            balancer.haproxy.ask(f"set server nodes/{web.name} state {state}")
        mark = balancer.daemon.mark()
        reload_once(balancer)
        for state, web in nodes.items():
            balancer.daemon.wait_event("server.manual_state_set", mark, server=web.name, state=state)
            balancer.until(partial(has_state, balancer, web, AdminState(state)), f"the {state}")
        balancer.wait_converged()
        assert balancer.answering() == {stays.address}

        for web in nodes.values():
            balancer.haproxy.ask(f"set server nodes/{web.name} state ready")
        mark = balancer.daemon.mark()
        reload_once(balancer)
        for web in nodes.values():
            balancer.daemon.wait_event("server.manual_state_cleared", mark, server=web.name)
        balancer.wait_served(*nodes.values(), stays)


def test_manual_maintenance_is_kept_over_a_restart_of_haproxy(balancer: Balancer, web: WebNode) -> None:
    """HAProxy is killed and starts with its file, which has the state."""
    balancer.haproxy.ask(f"set server nodes/{web.name} state maint")
    balancer.until(lambda: balancer.daemon.server(web.name)["manual_state"] is not None, "the daemon to see it")
    balancer.wait_converged()
    worker = balancer.known_worker
    balancer.kill_haproxy()
    balancer.start_haproxy()
    assert state_of(balancer, web) is AdminState.MAINT
    assert balancer.daemon.server(web.name)["manual_state"] is not None
    balancer.wait_other_worker(worker)  # a command before that would count as part of the start
    balancer.wait_converged()
    balancer.haproxy.ask(f"set server nodes/{web.name} state ready")
    balancer.wait_served(web)


def test_manual_maintenance_is_kept_over_a_restart_with_an_old_file(tmp_path: Path) -> None:
    """HAProxy starts with a file without the server, which is added in maintenance and gets no request."""
    slow = {"file_debounce_s": 60, "file_max_delay_s": 60}
    with Balancer(tmp_path, {"reload": slow}) as balancer:
        balancer.start()
        stays = balancer.add_web()
        balancer.until(lambda: stays.address in balancer.answering(), "the first server")
        web = balancer.add_web()
        balancer.until(lambda: web.address in balancer.answering(), "the second server")
        balancer.haproxy.ask(f"set server nodes/{web.name} state maint")
        balancer.until(lambda: balancer.daemon.server(web.name)["manual_state"] is not None, "the daemon to see it")
        assert web.name not in balancer.haproxy.config.read_text()
        os.kill(balancer.haproxy.pid, signal.SIGKILL)
        balancer.haproxy.stop()
        balancer.haproxy.start()
        balancer.until(lambda: state_of(balancer, web) is AdminState.MAINT, "its state in the new HAProxy")
        balancer.until(lambda: balancer.answering() == {stays.address}, "the first server, and no other")
        assert balancer.daemon.server(web.name)["manual_state"] is not None


def test_other_manual_changes_are_logged_and_undone(balancer: Balancer, web: WebNode) -> None:
    """Examples are a weight, an address, and a server that was added."""
    for command, hint in (
        (f"set server nodes/{web.name} weight 3", f"set server nodes/{web.name} weight 100"),
        (f"set server nodes/{web.name} addr 127.0.0.1 port 9", f"addr {web.address} port {web.server.port}"),
        ("add server nodes/stranger 127.0.0.1:9 id 9 ; enable server nodes/stranger", "nodes/stranger"),
    ):
        mark = balancer.daemon.mark()
        balancer.haproxy.ask(command)
        drifted = balancer.daemon.wait_event("proxy.drifted", mark)
        assert any(hint in line for line in drifted["commands"])
        balancer.wait_converged()
        assert balancer.daemon.events("proxy.reloaded", mark) == []
    balancer.until(lambda: "stranger" not in balancer.running_names(), "the removal of the added server")
    balancer.wait_served(web)


# --- failures of HAProxy ----------------------------------------------------------------------------------------


def test_haproxy_that_is_killed_during_changes_gets_all_servers(balancer: Balancer) -> None:
    """It starts with a file that may not be up to date."""
    nodes = [balancer.add_web() for _ in range(4)]
    balancer.kill_haproxy()
    balancer.start_haproxy()
    balancer.wait_served(*nodes)
    balancer.remove(*nodes)


def test_changes_during_a_hang_of_the_worker_are_applied_afterwards(balancer: Balancer, web: WebNode) -> None:
    """The worker hangs for so long that the daemon reports HAProxy as lost."""
    mark, pid = balancer.daemon.mark(), balancer.running().pid
    freeze(pid)
    try:
        balancer.daemon.wait_event("proxy.lost", mark)
        web.agent.set_tags(weight="8")
        balancer.until(lambda: " weight 8\n" in balancer.haproxy.config.read_text(), "the file to follow")
    finally:
        os.kill(pid, signal.SIGCONT)
    balancer.until(lambda: balancer.running_server(web.name).weight == 8, "the weight")  # type: ignore[union-attr]
    assert balancer.running().pid == pid


def test_haproxy_is_reloaded_if_commands_fail_twice(tmp_path: Path) -> None:
    """The socket answers queries, but closes the connection during every batch of commands."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        mark = balancer.daemon.mark()
        with cut_commands(balancer):
            web = balancer.add_web()
            balancer.wait_served(web)
            balancer.daemon.only_event("proxy.reloaded", mark)
            effects = [event["effect"] for event in balancer.daemon.events("runtime.failed", mark)]
            assert effects == ["the daemon reads again what HAProxy runs", "HAProxy is reloaded instead"]
            balancer.remove(web)


def test_server_that_haproxy_refuses_at_run_time_is_added_by_a_reload(balancer: Balancer) -> None:
    """Its line names a file that HAProxy has not loaded. The log has HAProxy's own message."""
    good = balancer.template.read_text()
    mark = balancer.daemon.mark()
    ca_file = balancer.directory / "unloaded-ca.pem"
    ca_file.write_bytes(authority().pem)
    option = f'{{{{ " ca-file {ca_file}" if server.name == "with-ca" else "" }}}}'
    balancer.edit_template(good.replace(" id {{ server.id }}", " id {{ server.id }} maxqueue 7" + option))
    balancer.daemon.wait_event("proxy.reloaded", mark)
    mark = balancer.daemon.mark()
    node = balancer.add_web(name="with-ca")
    balancer.wait_served(node)
    refused = balancer.daemon.wait_event("runtime.command_rejected", mark)
    assert refused["server"] == node.name
    assert ca_file.name in refused["error"]
    reloaded = balancer.daemon.only_event("proxy.reloaded", mark)
    assert reloaded["reasons"] == [f"nodes/{node.name}: HAProxy refused: {refused['error']}"]
    balancer.daemon.only_event("runtime.command_rejected", mark)
    balancer.remove(node)
    balancer.put_back(good, balancer.daemon.settings_file.read_text())


def test_server_of_a_static_algorithm_is_added_by_a_reload_at_once(balancer: Balancer, web: WebNode) -> None:
    """HAProxy cannot add it at run time, so the daemon sends no command."""
    good = balancer.template.read_text()
    mark = balancer.daemon.mark()
    balancer.edit_template(SHIPPED_SOURCE.replace("balance {{ service.balance }}", "balance static-rr"))
    balancer.daemon.wait_event("proxy.reloaded", mark)
    mark = balancer.daemon.mark()
    node = balancer.add_web()
    balancer.wait_served(node)
    reloaded = balancer.daemon.only_event("proxy.reloaded", mark)
    assert "balance static-rr" in reloaded["reasons"][0]
    assert balancer.daemon.events("runtime.command_rejected", mark) == []
    balancer.remove(node)
    balancer.put_back(good, balancer.daemon.settings_file.read_text())
    balancer.wait_served(web)


def test_many_servers_are_added_by_a_reload(tmp_path: Path) -> None:
    """It is faster than so many commands; `rosterd plan` has the reason."""
    with Balancer(tmp_path, {"policy": {"networks": ["10.0.0.0/8"]}, "proxy": {"max_checks_per_s": 1000}}) as balancer:
        balancer.start()
        members = [member(number) for number in range(800)]
        plan = balancer.daemon.command(
            "plan", "--json", "--members", "-", stdin=f'{{"members": [{",".join(members)}]}}'
        )
        assert plan.returncode == 1
        assert '"nodes: 800 servers to add, a reload is faster"' in plan.stdout
        plan = balancer.daemon.command("plan", "--members", "-", stdin=f'{{"members": [{",".join(members[:2])}]}}')
        assert plan.stdout.splitlines()[0] == "runtime"
        assert "add server nodes/web-0 10.0.0.0:3000 id " in plan.stdout


def test_apply_mode_reload_makes_all_changes_by_reloads(tmp_path: Path) -> None:
    with Balancer(tmp_path, {"proxy": {"apply_mode": "reload"}}) as balancer:
        balancer.start()
        other = balancer.add_web()
        balancer.wait_served(other)
        with balancer.traffic():
            web = balancer.add_web()
            balancer.wait_served(web)
            web.agent.set_tags(state="drain")
            balancer.until(lambda: balancer.running_server(web.name).weight == 0, "the drain")  # type: ignore[union-attr]
            balancer.remove(web)
        assert balancer.daemon.events("servers.changed") == []
        assert balancer.daemon.status()["reloads"] >= 3
        balancer.remove(other)


# --- a broken socket --------------------------------------------------------------------------------------------


class _Cutter(socketserver.StreamRequestHandler):
    """Forwards queries to HAProxy and returns the answers; closes the connection on commands."""

    def handle(self) -> None:
        line = self.rfile.readline()
        if any(word in line for word in (b"add server", b"set server", b"del server")):
            return
        assert isinstance(self.server, _CuttingServer)
        with socket.socket(socket.AF_UNIX) as haproxy:
            haproxy.connect(str(self.server.haproxy))
            haproxy.sendall(line)
            haproxy.shutdown(socket.SHUT_WR)
            while chunk := haproxy.recv(65536):
                self.wfile.write(chunk)


class _CuttingServer(socketserver.ThreadingUnixStreamServer):
    def __init__(self, path: Path, haproxy: Path) -> None:
        super().__init__(str(path), _Cutter)
        self.haproxy = haproxy


@contextmanager
def cut_commands(balancer: Balancer) -> Iterator[None]:
    """Replace HAProxy's runtime socket, until the next reload, by one that forwards queries and no commands."""
    path = balancer.haproxy.runtime_socket
    with _CuttingServer(path, path.rename(balancer.directory / "real.sock")) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


# --- helpers ----------------------------------------------------------------------------------------------------


def state_of(balancer: Balancer, web: WebNode) -> AdminState | None:
    """Return the server's administrative state in HAProxy."""
    server = balancer.running_server(web.name)
    return server.state if server else None


def weight_of(balancer: Balancer, name: str) -> int | None:
    """Return the weight of a server in HAProxy; None if there is no such server."""
    server = balancer.running_server(name)
    return server.weight if server else None


def leaving(balancer: Balancer) -> Mapping[str, int | None]:
    """Return the number of running requests of each leaving server in the status."""
    services: list[dict[str, Any]] = balancer.daemon.status()["services"]
    return {row["name"]: row["sessions"] for row in services[0]["leaving"]}


def has_state(balancer: Balancer, web: WebNode, state: AdminState) -> bool:
    """True if HAProxy has the node's server in this state."""
    return state_of(balancer, web) is state


def reload_once(balancer: Balancer) -> None:
    """Make HAProxy reload by an edit that adds a comment."""
    mark = balancer.daemon.mark()
    balancer.edit_template(balancer.template.read_text().replace("\nglobal\n", "\nglobal\n    # edited\n"))
    balancer.daemon.wait_event("proxy.reloaded", mark)


def member(number: int) -> str:
    """Return a member as `rosterd members --json` prints it."""
    address = f"10.0.{number // 256}.{number % 256}"
    return f'{{"name": "web-{number}", "address": "{address}", "status": "alive", "tags": {{"role": "backend"}}}}'


class Request(threading.Thread):
    """A request through HAProxy, in a thread and on a connection of its own."""

    def __init__(self, balancer: Balancer, path: str, method: str) -> None:
        super().__init__()
        self.status: int | None = None
        self._connection = http.client.HTTPConnection(
            balancer.address, balancer.haproxy.port, timeout=LONGEST_REQUEST_S
        )
        self._path = path
        self._method = method

    def run(self) -> None:
        """Send the request, and store the status of the answer; 0 if there is none."""
        try:
            self._connection.request(self._method, self._path)
            self.status = self._connection.getresponse().status
        except OSError, http.client.HTTPException:
            self.status = 0
        finally:
            self._connection.close()


@contextmanager
def request_to(balancer: Balancer, web: WebNode, path: str = "/hold", method: str = "GET") -> Iterator[Request]:
    """Keep a request running at this web node meanwhile; release it at the end and wait for its answer."""
    others = [name for name in balancer.running_names() if name != web.name]
    for name in others:
        balancer.haproxy.ask(f"set server nodes/{name} state drain")
    try:
        request = Request(balancer, path, method)
        request.start()
        balancer.until(lambda: sessions_of(balancer, web) == 1, f"the request to reach {web.name}")
    finally:
        for name in others:
            balancer.haproxy.ask(f"set server nodes/{name} state ready")
    try:
        yield request
    finally:
        web.server.release()
        request.join(LONGEST_REQUEST_S)


def sessions_of(balancer: Balancer, web: WebNode) -> int:
    """Return the number of running requests at the server."""
    rows = [line.split(",") for line in balancer.haproxy.ask("show stat -1 4 -1").splitlines()]
    return next((int(row[4]) for row in rows if len(row) > 4 and row[1] == web.name), 0)
