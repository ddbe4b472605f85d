"""Errors that prevent the daemon's start, with their messages and exit codes, and problems that do not prevent it."""

import shutil
import signal
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.balancer import ADMIN_PORT, Balancer, replace, throughout
from testbed.haproxy_process import BINARY
from testbed.loopback import free_address

WITH_A_PATIENT_START = """
import runpy
from rosterd.reconcile import startup

startup.BEGIN_WITHIN_S = startup.LOG_WITHIN_S = 600.0
runpy.run_module("rosterd", run_name="__main__")
"""
"""A daemon that does not give up on its first server while a test still starts it. No setting has these limits."""


@pytest.fixture
def balancer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A balancer without running processes."""
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        yield made


def refusal(balancer: Balancer, code: int) -> list[str]:
    """Start the daemon, which must end by itself with this code; return its errors, without log lines."""
    balancer.daemon.spawn()
    assert balancer.daemon.exit_code() == code
    lines = balancer.daemon.log.splitlines()
    return [line.removeprefix("rosterd: ") for line in lines if line.startswith("rosterd: ")]


# --- errors -----------------------------------------------------------------------------------------------------


def test_all_mistakes_in_settings_are_named_and_the_exit_code_is_3(balancer: Balancer) -> None:
    balancer.write_settings({"reload": {"debounce_s": -1}, "admin": {"listen": "nowhere"}, "proxy": {"colour": "red"}})
    lines = refusal(balancer, 3)
    assert sorted(line.partition(" (")[0] for line in lines) == ["admin.listen", "proxy.colour", "reload.debounce_s"]


def test_missing_settings_file_is_named_and_the_exit_code_is_3(balancer: Balancer) -> None:
    balancer.daemon.settings_file.unlink()
    assert refusal(balancer, 3) == [f"{balancer.daemon.settings_file}: cannot be read: No such file or directory"]


def test_invalid_environment_variable_is_named_and_the_exit_code_is_3(balancer: Balancer) -> None:
    balancer.daemon.environ = {"ROSTERD_RELOAD__DEBOUNCE_S": "soon"}
    (line,) = refusal(balancer, 3)
    assert line.startswith("reload.debounce_s (ROSTERD_RELOAD__DEBOUNCE_S): ")


def test_missing_template_is_named_and_the_exit_code_is_4(balancer: Balancer) -> None:
    """There is no last good template at a first start."""
    balancer.template.unlink()
    (line,) = refusal(balancer, 4)
    assert line.startswith(f"{balancer.template}: cannot be read")
    assert line.endswith("No such file or directory; it is named by proxy.template_file")


def test_broken_template_is_named_with_its_line_and_the_exit_code_is_4(balancer: Balancer) -> None:
    balancer.template.write_text("global\n{% if %}\n")
    (line,) = refusal(balancer, 4)
    assert line.startswith(f"{balancer.template}:2: ")


def test_wrong_auth_key_at_the_start_is_an_error_and_the_exit_code_is_5(balancer: Balancer) -> None:
    """The agent never accepted the key, so a retry cannot help. No message has the key."""
    balancer.agent.auth_key = "right"
    balancer.agent.start()
    balancer.write_settings({"serf": {"auth_key": "wr0ng-key"}})
    (line,) = refusal(balancer, 5)
    assert line.startswith(f"Serf agent at {balancer.address}:7373: ")
    assert "auth key" in line
    assert "wr0ng-key" not in balancer.daemon.log


def test_admin_port_in_use_is_named_and_the_exit_code_is_9(balancer: Balancer) -> None:
    with socket.create_server((balancer.address, ADMIN_PORT)):
        (line,) = refusal(balancer, 9)
    assert line.startswith(f"admin.listen {balancer.address}:{ADMIN_PORT}: cannot be listened on: ")
    assert line.lower().endswith("address already in use")


def test_second_daemon_ends_with_exit_code_9_and_changes_no_file(balancer: Balancer) -> None:
    balancer.start()
    before, first = balancer.file_identity(), balancer.daemon.process
    candidate = balancer.directory / ".haproxy.cfg.new"
    candidate.write_text("in the middle of a check")
    try:
        refusal(balancer, 9)
        assert candidate.exists()
        assert balancer.file_identity() == before
        assert balancer.daemon.status()["ready"] is True
    finally:
        balancer.daemon.process = first


def test_second_daemon_with_another_admin_address_ends_too(balancer: Balancer) -> None:
    """Both would reload the same HAProxy in turn, since their settings differ. A killed daemon leaves no lock."""
    balancer.start()
    first = balancer.daemon.process
    balancer.write_settings({"admin": {"listen": f"{balancer.address}:{ADMIN_PORT + 1}"}, "proxy": {"retries": 1}})
    try:
        (line,) = refusal(balancer, 9)
        assert line.startswith(f"proxy.state_dir {balancer.directory}: another rosterd runs with it")
    finally:
        balancer.daemon.process = first
    balancer.write_settings()
    balancer.daemon.end(signal.SIGKILL)
    balancer.daemon.start()


# --- no errors --------------------------------------------------------------------------------------------------


def test_daemon_waits_for_agent_haproxy_and_the_haproxy_program(balancer: Balancer) -> None:
    """Each missing part is logged once."""
    program = balancer.directory / "haproxy"
    balancer.write_settings({"proxy": {"binary": str(program)}})
    balancer.daemon.start()
    failed = balancer.daemon.wait_event("reload.failed")
    assert failed["error"].startswith(f"'{program}' ")
    assert "cannot be run: No such file or directory" in failed["error"]
    balancer.daemon.wait_event("agent.waiting")
    balancer.daemon.wait_event("proxy.waiting")
    assert balancer.daemon.status()["ready"] is False
    assert not balancer.haproxy.config.exists()

    program.symlink_to(which(BINARY))
    balancer.agent.start()
    balancer.start_haproxy()
    web = balancer.add_web()
    balancer.wait_served(web)
    balancer.daemon.only_event("proxy.waiting")


def test_auth_key_that_is_refused_later_does_not_end_the_daemon(balancer: Balancer) -> None:
    """The agent has accepted the key before, so the daemon retries as after any loss of the agent."""
    balancer.agent.auth_key = "right"
    balancer.write_settings({"serf": {"auth_key": "right"}})
    balancer.start()
    before = balancer.file_identity()
    balancer.agent.kill()
    balancer.agent.auth_key = "other"
    mark = balancer.daemon.mark()
    balancer.agent.start()
    balancer.until(lambda: "auth key" in balancer.daemon.status()["agent"]["error"], "the refusal in the status")
    throughout(lambda: balancer.daemon.status()["agent"]["reachable"] is False, 0.5, "the refusal")
    balancer.agent.kill()
    balancer.agent.auth_key = "right"
    balancer.agent.start()
    balancer.daemon.wait_event("agent.reached", mark)
    balancer.wait_ready()
    assert balancer.file_identity() == before


def which(program: str) -> Path:
    """Return the path of a program."""
    found = shutil.which(program)
    assert found is not None
    return Path(found)


def test_template_that_breaks_rules_is_used_at_a_first_start_and_named(tmp_path: Path) -> None:
    """There is no last good template: HAProxy gets the servers, and log and status have the error."""
    with Balancer(tmp_path, {"reload": {"min_interval_s": 0.1}}) as balancer:
        source = balancer.template.read_text()
        replace(balancer.template, source.replace(" id {{ server.id }}", ""))
        balancer.agent.start()
        mark = balancer.daemon.mark()
        balancer.daemon.start()
        line = balancer.daemon.wait_event("config.candidate_rejected", mark)
        assert "a server line has no `id`: write `id {{ server.id }}`" in line["error"]
        assert line["effect"] == "they are used as far as they go: there are no last good ones"
        balancer.until(balancer.haproxy.config.exists, "the configuration file")
        balancer.haproxy.start()
        web = balancer.add_web()
        balancer.until(lambda: balancer.answering(4) == {web.address}, "answers of the web node")
        assert balancer.daemon.status()["blueprint"]["error"] == line["error"]
        replace(balancer.template, source)
        balancer.daemon.wait_event("config.candidate_accepted", mark)
        balancer.wait_converged()


def test_haproxy_starts_with_servers_if_the_agent_still_joins_its_cluster(tmp_path: Path) -> None:
    """HAProxy's first answer must come from a web node, and not be 503."""
    address = free_address()
    with Balancer(tmp_path, agent_settings={"retry_join": [address], "retry_interval": "1s"}) as balancer:
        balancer.daemon.program = (sys.executable, "-c", WITH_A_PATIENT_START)
        balancer.agent.start()
        balancer.daemon.start()
        balancer.daemon.wait_event("config_file.postponed")
        assert not balancer.haproxy.config.exists()
        web = balancer.add_web(address, join=free_address())  # its own `join` fails: the balancer's agent must join it
        balancer.until(balancer.haproxy.config.exists, "the configuration file")
        assert web.name in balancer.haproxy.config.read_text()
