"""What rosterctl loads at its start, and its logins, with stand-ins for `ssh` and Compose."""

import fcntl
import os
import signal
import subprocess
import sys
import termios
from itertools import islice
from pathlib import Path

import psutil
import pytest

from testbed.polling import until

WITHIN_S = 30
SLOW_TO_LOAD = {"docker", "pydantic", "requests", "structlog", "yaml"}
LIST_MODULES = """
import atexit, sys
from rosterd_ctl.cli import main
atexit.register(lambda: print(*sys.modules))
main()
"""
DOCKER = """#!/bin/sh
echo '{"name": "shop", "x-rosterd": {"hosts": ["ssh://web1", "ssh://web2"]}, "services": {"web": {"image": "app"}}}'
"""
# A login lasts until the test lets it fail.
SSH = """#!/bin/sh
for host; do :; done
[ -e prompt ] && stty -echo </dev/tty
echo "$$ $2" >>"$host.login"
for _ in $(seq 3000); do [ -e refuse ] || sleep 0.02; done
echo "refused by $host" >&2
exit 255
"""


def loaded_by(*arguments):
    done = subprocess.run([sys.executable, "-c", LIST_MODULES, *arguments], capture_output=True, text=True, check=False)
    return set(done.stdout.splitlines()[-1].split())


@pytest.mark.parametrize("words", ["--version", "--help", "deploy --help", "status --help"])
def test_version_and_help_load_only_the_declarations(words):
    loaded = loaded_by(*words.split())
    packages = {name.split(".")[1] for name in loaded if name.startswith("rosterd_ctl.")}
    assert "cli" in packages
    assert not packages & {"apply", "cluster", "planning", "project", "remote", "state", "transfer"}
    assert not loaded & SLOW_TO_LOAD


def test_login_needs_none_of_the_slow_libraries_but_yaml():
    program = "import sys, rosterd_ctl.commands.project, rosterd_ctl.remote.logins; print(*sys.modules)"
    assert set(subprocess.check_output([sys.executable, "-c", program], text=True).split()) & SLOW_TO_LOAD == {"yaml"}


@pytest.fixture
def terminal():
    outer, inner = os.openpty()
    yield inner
    os.close(outer)
    os.close(inner)


@pytest.fixture
def start(tmp_path, terminal):
    """Return a function that starts rosterctl in a session of its own, with or without a controlling terminal."""
    for name, text in (("docker", DOCKER), ("ssh", SSH), ("compose.yaml", "name: shop\n")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    started = []

    def start(words, *, has_terminal=False):
        process = subprocess.Popen(
            [sys.executable, "-m", "rosterd_ctl", *words.split()],
            cwd=tmp_path,
            env=os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            preexec_fn=(lambda: fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)) if has_terminal else None,  # noqa: PLW1509
        )
        started.append(process)
        return process

    yield start
    (tmp_path / "refuse").touch()
    for process in started:
        process.kill()
        process.wait()
        process.stdout.close()


def logins(folder):
    """Return the process id and the control socket of each login, by host."""
    return {file.stem: file.read_text().split() for file in folder.glob("*.login") if file.stat().st_size}


def interrupt_logins(process, folder, count):
    started = (line for line in process.stdout if "event=ssh.started" in line)
    assert len(list(islice(started, count))) == count
    until(lambda: len(logins(folder)) == count, "the logins", WITHIN_S)
    process.send_signal(signal.SIGTERM)
    assert "Traceback" not in process.communicate(timeout=WITHIN_S)[0]


def test_at_a_terminal_logins_take_turns_and_an_interrupted_prompt_leaves_the_echo_on(start, tmp_path, terminal):
    (tmp_path / "prompt").touch()
    interrupt_logins(start("--verbose ps", has_terminal=True), tmp_path, 1)
    assert list(logins(tmp_path)) == ["web1"]
    assert termios.tcgetattr(terminal)[3] & termios.ECHO


def test_logins_run_at_once_and_end_with_an_interrupted_command(start, tmp_path):
    interrupt_logins(start("--verbose ps"), tmp_path, 2)
    for pid, control in logins(tmp_path).values():
        assert not psutil.pid_exists(int(pid))
        assert not Path(control).parent.exists()


@pytest.mark.parametrize(
    ("words", "hosts"),
    [
        ("ps", ["web1", "web2"]),
        ("status --on ssh://web2", ["web2"]),
        ("rollback", ["web1"]),  # it needs all hosts, so nobody is asked for the second password
        ("firewall", []),
        ("exec -t web sh", []),
    ],
)
def test_each_host_of_a_command_gets_one_login_and_no_other_host(start, tmp_path, words, hosts):
    (tmp_path / "refuse").touch()
    process = start(words, has_terminal=True)
    output, _ = process.communicate(timeout=WITHIN_S)
    assert process.returncode == 2, output
    assert {host: len(fields) // 2 for host, fields in logins(tmp_path).items()} == dict.fromkeys(hosts, 1)
    assert not hosts or f"refused by {hosts[0]}" in output


def test_check_reports_a_broken_project_as_its_verdict(start):
    process = start("status --check -f missing.yaml")
    assert process.stdout.read().startswith("CRITICAL: ")
    assert process.wait(WITHIN_S) == 2
