"""Agent, HAProxy or the daemon stops, hangs or is killed: servers stay, and the daemon recovers by itself."""

import http.client
import json
import signal
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.settings import PolicySettings
from testbed.balancer import Balancer, FileIdentity, WebNode, throughout
from testbed.haproxy_process import BINARY
from testbed.loopback import free_address

STALE_AFTER_S = 5.0
FAILED_WITHIN_S = 120.0
BACK_WITHIN_S = 4.0
"""Two reloads follow one second after HAProxy stops answering. A daemon without a saved state would wait longer."""


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Balancer, WebNode]]:
    """A balancer whose one web node is its seed too, and whose haproxy program is a script that a test can break."""
    directory = tmp_path_factory.mktemp("b")
    program, seed = directory / "haproxy", free_address()
    write_program(program, f'exec {BINARY} "$@"')
    settings = {
        "serf": {"seeds": [seed]},
        "proxy": {"binary": str(program), "validate_timeout_s": 0.5},
        "reload": {"min_interval_s": 0.1},
    }
    with Balancer(directory, settings) as made:
        made.start()
        web = made.add_web(seed)
        made.wait_served(web)
        yield made, web


@pytest.fixture
def balancer(running: tuple[Balancer, WebNode]) -> Iterator[Balancer]:
    """The balancer; afterwards it is ready again, and its web node is served."""
    yield running[0]
    write_program(program_of(running[0]), f'exec {BINARY} "$@"')
    running[0].wait_ready()
    running[0].wait_served(running[1])


@pytest.fixture
def web(running: tuple[Balancer, WebNode]) -> WebNode:
    """The balancer's web node."""
    return running[1]


def program_of(balancer: Balancer) -> Path:
    """Return the script that replaces haproxy."""
    return balancer.directory / "haproxy"


def write_program(path: Path, line: str) -> None:
    """Write a shell script of one line, and replace the old one in one step."""
    beside = path.with_name(f"{path.name}~")
    beside.write_text(f"#!/bin/sh\n{line}\n")
    beside.chmod(beside.stat().st_mode | stat.S_IXUSR)
    beside.replace(path)


def untouched(balancer: Balancer) -> tuple[FileIdentity, int]:
    """Return values that change with a write of the file or a reload."""
    return balancer.file_identity(), balancer.running().pid


# --- the agent --------------------------------------------------------------------------------------------------


def test_restart_of_the_agent_removes_no_server(balancer: Balancer, web: WebNode) -> None:
    """The agent knows only itself at first; the daemon makes it join the seeds."""
    before, mark = untouched(balancer), balancer.daemon.mark()
    with balancer.traffic():
        balancer.agent.kill()
        balancer.daemon.wait_event("agent.lost", mark)
        throughout(lambda: untouched(balancer) == before, 0.5, "the file and the worker without an agent")
        balancer.agent.start()
        balancer.daemon.wait_event("agent.reached", mark)
        balancer.until(lambda: balancer.daemon.member(web.name)["status"] == "alive", "the web node to be known again")
        balancer.wait_ready()
    assert untouched(balancer) == before
    assert balancer.daemon.server(web.name)["kept"] == ""


def test_agent_that_hangs_removes_no_server(balancer: Balancer, web: WebNode) -> None:
    """The agent accepts connections and does not answer. The status has the age of the member list."""
    before, mark = untouched(balancer), balancer.daemon.mark()
    balancer.agent.pause()
    try:
        lost = balancer.daemon.wait_event("agent.lost", mark)
        assert "within 1 s" in lost["error"]
        agent = balancer.daemon.status()["agent"]
        assert agent["reachable"] is False
        balancer.until(
            lambda: balancer.daemon.status()["agent"]["members_age_s"] > agent["members_age_s"] + 0.3, "the age to grow"
        )
        assert (untouched(balancer), balancer.answering(4)) == (before, {web.address})
    finally:
        balancer.agent.resume()
    balancer.wait_ready()
    assert balancer.daemon.status()["agent"]["members_age_s"] == 0
    assert untouched(balancer) == before


def test_balancer_is_not_ready_when_its_member_list_is_stale(tmp_path: Path) -> None:
    """It stays ready for `policy.stale_after_s` without an agent. No server is removed."""
    seed = free_address()
    with Balancer(tmp_path, {"serf": {"seeds": [seed]}, "policy": {"stale_after_s": STALE_AFTER_S}}) as balancer:
        balancer.start()
        web = balancer.add_web(seed)
        balancer.wait_served(web)
        before, mark = untouched(balancer), balancer.daemon.mark()
        with balancer.traffic():
            balancer.agent.kill()
            balancer.daemon.wait_event("agent.lost", mark)
            assert (readiness(balancer), balancer.daemon.status()["agent"]["stale"]) == ((200, True, []), False)
            stale = balancer.daemon.wait_event("members.went_stale", mark)
            assert STALE_AFTER_S <= stale["members_age_s"] < PolicySettings().stale_after_s
            assert balancer.daemon.status()["agent"]["stale"] is True
            assert readiness(balancer) == (503, False, [stale["error"]])
            assert untouched(balancer) == before
            balancer.agent.start()
            balancer.daemon.wait_event("members.refreshed", mark)
            balancer.wait_ready()
        assert readiness(balancer) == (200, True, [])
        balancer.daemon.only_event("members.went_stale", mark)
        balancer.until(lambda: balancer.daemon.member(web.name)["status"] == "alive", "the web node to be known again")


def readiness(balancer: Balancer) -> tuple[int, bool, list[str]]:
    """Return HTTP status, readiness and reasons of `/readyz`, which a load balancer before several balancers reads."""
    connection = http.client.HTTPConnection(*balancer.daemon.admin, timeout=30)
    try:
        connection.request("GET", "/readyz")
        answer = connection.getresponse()
        body = json.loads(answer.read())
        return answer.status, body["ready"], body["reasons"]
    finally:
        connection.close()


def test_start_without_an_agent_keeps_the_servers_of_haproxy(balancer: Balancer, web: WebNode) -> None:
    """The daemon retries, and is ready when the agent answers."""
    before = untouched(balancer)
    balancer.agent.kill()
    assert balancer.daemon.end() == 0
    mark = balancer.daemon.mark()
    balancer.daemon.start()
    waiting = balancer.daemon.wait_event("agent.waiting", mark)
    assert waiting["error"] == f"Serf agent at {balancer.address}:7373: Connection refused"
    assert balancer.daemon.status()["ready"] is False
    # Longer than the daemon waits for the agent before it decides without it.
    throughout(lambda: untouched(balancer) == before, 6.0, "the file and the worker without an agent")
    assert balancer.answering(4) == {web.address}
    balancer.daemon.only_event("agent.waiting", mark)
    balancer.agent.start()
    balancer.wait_ready()
    balancer.until(lambda: balancer.daemon.member(web.name)["status"] == "alive", "the web node to be known again")
    assert untouched(balancer) == before


def test_start_without_agent_and_haproxy_keeps_the_servers_of_the_file(balancer: Balancer, web: WebNode) -> None:
    before = balancer.file_identity()
    balancer.kill_haproxy()
    balancer.agent.kill()
    assert balancer.daemon.end() == 0
    balancer.daemon.start()
    throughout(lambda: balancer.file_identity() == before, 6.0, "the file")
    balancer.haproxy.start()
    balancer.agent.start()
    balancer.wait_ready()
    assert balancer.answering(4) == {web.address}
    assert balancer.file_identity() == before


# --- HAProxy ----------------------------------------------------------------------------------------------------


def test_file_follows_the_members_while_haproxy_is_down(balancer: Balancer, web: WebNode) -> None:
    """A restarted HAProxy has the right servers at once, and needs no reload."""
    mark = balancer.daemon.mark()
    balancer.kill_haproxy()
    balancer.daemon.wait_event("proxy.lost", mark)
    newcomer = balancer.add_web()
    balancer.daemon.wait_event("config_file.updated", mark)
    assert f"server {newcomer.name} " in balancer.haproxy.config.read_text()
    followed = balancer.file_identity()

    balancer.start_haproxy()
    assert balancer.answering(8) == {web.address, newcomer.address}
    balancer.wait_converged()
    assert balancer.file_identity() == followed
    assert balancer.daemon.events("proxy.reloaded", mark) == []
    balancer.remove(newcomer)


def test_weight_that_was_set_manually_is_undone(balancer: Balancer, web: WebNode) -> None:
    balancer.haproxy.ask(f"set server nodes/{web.name} weight 1")
    balancer.until(lambda: weight_of(balancer, web) == 100, "the weight as it was")


def test_reload_by_another_program_is_logged_and_changes_nothing(balancer: Balancer) -> None:
    """The log has it as a restart, or as the end of a short loss of HAProxy."""
    mark, before, worker = balancer.daemon.mark(), balancer.file_identity(), balancer.known_worker
    balancer.haproxy.ask("reload", balancer.haproxy.master_socket)
    balancer.wait_other_worker(worker)
    balancer.until(
        lambda: balancer.daemon.events("proxy.restarted", mark) or balancer.daemon.events("proxy.reached", mark),
        "the log line of the new worker",
    )
    balancer.wait_converged()
    assert balancer.file_identity() == before
    assert balancer.daemon.events("proxy.reloaded", mark) == []


# --- the haproxy program ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("exec sleep 60", "did not end within 0.5 s and was killed"),
        (None, "cannot be run: No such file or directory"),
        ("kill -SEGV $$", "was ended by signal 11"),
    ],
    ids=["hangs", "missing", "crashes"],
)
def test_changes_are_applied_at_run_time_while_the_haproxy_program_fails(
    balancer: Balancer, web: WebNode, line: str | None, error: str
) -> None:
    """The program checks the file, which stays as it was until the program works again. The status has the error."""
    before, pid, mark = balancer.file_identity(), balancer.running().pid, balancer.daemon.mark()
    program = program_of(balancer)
    if line is None:
        program.unlink()
    else:
        write_program(program, line)
    web.agent.set_tags(weight="9")
    failed = balancer.daemon.wait_event("reload.failed", mark, kind="ProxyBinaryError")
    assert str(program) in failed["error"]
    assert error in failed["error"]
    assert balancer.daemon.status()["action_error"] == failed["error"]
    assert (balancer.file_identity(), balancer.running().pid) == (before, pid)
    assert (web.address in balancer.answering(4), weight_of(balancer, web)) == (True, 9)

    write_program(program, f'exec {BINARY} "$@"')
    balancer.until(lambda: " weight 9\n" in balancer.haproxy.config.read_text(), "the file to follow")
    balancer.wait_converged()
    assert balancer.daemon.status()["action_error"] == ""
    give_back_weight(balancer, web)


def test_error_of_a_change_leaves_the_status_when_the_change_is_undone(balancer: Balancer, web: WebNode) -> None:
    mark = balancer.daemon.mark()
    write_program(program_of(balancer), "exit 3")
    web.agent.set_tags(weight="9")
    balancer.daemon.wait_event("reload.failed", mark)
    give_back_weight(balancer, web)
    balancer.until(lambda: balancer.daemon.status()["action_error"] == "", "the status without the error")


# --- the daemon -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGKILL], ids=lambda number: number.name)
def test_restart_of_the_daemon_writes_and_reloads_nothing(
    balancer: Balancer, web: WebNode, number: signal.Signals
) -> None:
    """This holds after SIGKILL too. HAProxy serves all the time."""
    before, mark = untouched(balancer), balancer.daemon.mark()
    with balancer.traffic():
        code = balancer.daemon.end(number)
        assert code == (-signal.SIGKILL if number is signal.SIGKILL else 0)
        balancer.daemon.start()
        balancer.wait_ready()
        # Long enough for a second observation of HAProxy and for the periodic read of all members.
        throughout(lambda: untouched(balancer) == before, 1.0, "the file and the worker")
    status = balancer.daemon.status()
    assert (status["reloads"], status["reloads_failed"], status["plan"]["action"]) == (0, 0, "nothing")
    assert balancer.daemon.server(web.name)["kept"] == ""
    for event in ("proxy.reloaded", "config_file.updated", "guard.engaged", "server.kept"):
        assert balancer.daemon.events(event, mark) == []


def test_changes_during_the_daemons_absence_are_applied_without_a_reload(balancer: Balancer, web: WebNode) -> None:
    """A node that has joined is served, and one that has left is removed."""
    left = balancer.add_web()
    balancer.wait_served(left)
    assert balancer.daemon.end() == 0
    left.agent.leave()
    left.close()
    joined = balancer.add_web()
    balancer.daemon.start()
    balancer.wait_served(web, joined)
    assert balancer.running_names() == {web.name, joined.name}
    assert balancer.daemon.status()["reloads"] == 0
    balancer.remove(joined)


def test_sigterm_ends_the_daemon_during_a_check_and_changes_nothing(balancer: Balancer, web: WebNode) -> None:
    before, directory = untouched(balancer), balancer.directory
    balancer.write_settings({"proxy": {"validate_timeout_s": 60.0}})
    balancer.restart_daemon()
    balancer.wait_ready()
    started = directory / "check-started"
    write_program(program_of(balancer), f"touch {started}; exec sleep 60")
    web.agent.set_tags(weight="9")
    balancer.until(started.exists, "the check to start")
    assert balancer.daemon.end() == 0
    assert untouched(balancer) == before
    assert list(directory.glob(".*candidate*")) == []
    balancer.write_settings()
    write_program(program_of(balancer), f'exec {BINARY} "$@"')
    balancer.daemon.start()
    balancer.until(lambda: " weight 9\n" in balancer.haproxy.config.read_text(), "the file to follow")
    give_back_weight(balancer, web)


def give_back_weight(balancer: Balancer, web: WebNode) -> None:
    """Remove the tag `weight`, and wait until HAProxy and its file have the usual weight."""
    web.agent.set_tags("weight")
    balancer.until(lambda: weight_of(balancer, web) == 100, "the weight as it was")
    balancer.wait_converged()


def weight_of(balancer: Balancer, web: WebNode) -> int | None:
    """Return the server's weight in HAProxy."""
    server = balancer.running_server(web.name)
    return server.weight if server else None


def test_daemon_that_is_killed_while_it_restores_haproxys_socket_continues_after_its_restart(tmp_path: Path) -> None:
    """The socket was removed. HAProxy has been reloaded with a temporary socket, and not yet with the usual one.

    The next daemon finds the temporary socket, keeps held servers and manual states, and restores the usual socket.
    """
    program, flag = tmp_path / "haproxy", tmp_path / "hangs"
    policy = {"hold_s": 300.0, "max_hold_s": 300.0}
    with Balancer(tmp_path, {"proxy": {"binary": str(program)}, "policy": policy}) as balancer:
        socket, aside = balancer.haproxy.runtime_socket, balancer.haproxy.runtime_socket.with_suffix(".sock.aside")
        # `haproxy -W -c -f FILE`: the check of the text after that with the temporary socket takes until the daemon has
        # been killed.
        wait = f'while [ -e {flag} ]; do grep -q {aside} "$4" && break; sleep 0.02; done'
        write_program(program, f'{wait}; exec {BINARY} "$@"')
        balancer.start()
        web, failed, out = (balancer.add_web() for _ in range(3))
        balancer.wait_served(web, failed, out)
        balancer.haproxy.ask(f"set server nodes/{out.name} state maint")
        balancer.daemon.wait_event("server.manual_state_set")
        failed.agent.kill()
        balancer.daemon.wait_event("server.kept", within=FAILED_WITHIN_S, server=failed.name)
        balancer.wait_converged()
        with balancer.traffic() as load:
            flag.touch()
            socket.unlink()
            balancer.until(aside.exists, "a worker with the temporary socket")
            balancer.until(
                lambda: str(aside) in balancer.haproxy.config.read_text(), "the temporary socket in the file"
            )
            balancer.daemon.end(signal.SIGKILL)
            flag.unlink()
            assert not socket.exists()
            mark = balancer.daemon.mark()
            balancer.daemon.start()
            assert balancer.daemon.wait_event("servers.adopted", mark)["servers"] == 3
            balancer.until(
                lambda: str(aside) not in balancer.haproxy.config.read_text(), "the usual socket in the file"
            )
            balancer.daemon.wait_event("proxy.reached", mark, within=BACK_WITHIN_S)
            balancer.wait_ready()
            balancer.wait_converged()
        assert {sample.backend for sample in load.samples[-40:]} == {web.address, failed.address}
        assert balancer.running_names() == {web.name, failed.name, out.name}
        assert balancer.daemon.server(failed.name)["kept"] == "failed"
        assert balancer.daemon.server(out.name)["manual_state"] is not None
        balancer.daemon.only_event("proxy.reloaded", mark)
