"""The small programs of a node, each as a real process."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import psutil
import pytest

from demo.local.cluster import HOME
from rosterd_node import log_relay, state_handler
from testbed.frozen import freeze
from testbed.loopback import free_address
from testbed.polling import until
from testbed.serf_agent import SerfAgent

SYSTEM_PYTHON = "/usr/bin/python3"
"""A web machine runs the relay and the handler with it."""

TIMEOUT_S = 60.0
POLL_S = 0.01
LINES = 5000
"""Much more than fits into a pipe."""


def spawn(module: str, *arguments: str, **environ: str) -> subprocess.Popen[bytes]:
    """Start a program of the package rosterd_node."""
    return subprocess.Popen(
        [sys.executable, "-m", f"rosterd_node.{module}", *arguments],
        env={"PATH": os.environ["PATH"]} | environ,
        cwd=HOME,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )


def test_syslog_receiver_writes_a_line_for_each_datagram(tmp_path: Path) -> None:
    """It replaces the socket that an earlier process has left behind."""
    path, file = tmp_path / "log.sock", tmp_path / "access.log"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as stale:
        stale.bind(str(path))
    with (
        spawn("syslog_receiver", str(path), str(file)) as process,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender,
    ):
        try:
            until(file.exists, "the file")
            for number in range(3):
                sender.sendto(b"<134>Nov 22 22:10:00 haproxy[1]: request %d" % number, str(path))
            until(lambda: file.read_text().count("\n") == 3, "three lines")
        finally:
            process.kill()

    assert [line.split(" ", 1)[1] for line in file.read_text().splitlines()] == [
        f"haproxy[1]: request {number}" for number in range(3)
    ]


def test_syslog_receiver_writes_all_received_datagrams_before_it_ends(tmp_path: Path) -> None:
    """HAProxy sends its last lines just before the receiver is stopped."""
    path, file = tmp_path / "log.sock", tmp_path / "access.log"
    with (
        spawn("syslog_receiver", str(path), str(file)) as process,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender,
    ):
        until(file.exists, "the file")
        freeze(process.pid)
        for number in range(3):
            sender.sendto(b"request %d" % number, str(path))
        process.terminate()
        process.send_signal(signal.SIGCONT)
        assert process.wait(TIMEOUT_S) == 0
    assert [line.split(" ", 1)[1] for line in file.read_text().splitlines()] == [f"request {n}" for n in range(3)]


def test_command_starts_when_its_file_exists(tmp_path: Path) -> None:
    """It has the process id of the waiting program, so that signals reach it."""
    file = tmp_path / "haproxy.cfg"
    with spawn("wait_for_file", str(file), "sh", "-c", "echo $$") as process:
        time.sleep(0.3)
        assert process.poll() is None
        file.touch()
        output = process.communicate(timeout=TIMEOUT_S)[0]

    assert process.returncode == 0
    assert int(output) == process.pid


def test_missing_command_is_an_error_before_its_file_exists(tmp_path: Path) -> None:
    with spawn("wait_for_file", str(tmp_path / "x"), "no-such-program") as process:
        output = process.communicate(timeout=TIMEOUT_S)[0].decode()

    assert process.returncode == 2
    assert "no-such-program" in output


def test_relay_copies_all_lines_to_a_reader_that_reads(tmp_path: Path) -> None:
    """This holds for the last line of a program too, with or without a newline."""
    written = "".join(f"{number} {'x' * 100}\n" for number in range(1000)) + "the end"
    with (tmp_path / "log").open("wb") as log:
        done = subprocess.run(
            [SYSTEM_PYTHON, "-I", "-S", log_relay.__file__],
            input=written.encode(),
            stdout=log,
            timeout=TIMEOUT_S,
            check=False,
        )
    assert done.returncode == 0
    assert (tmp_path / "log").read_text() == f"{written}\n"


def test_relay_drops_and_counts_lines_while_its_reader_is_stopped() -> None:
    """The writing program is never blocked; the relay reports the number of dropped lines later."""
    read_end, write_end = os.pipe()
    lines: list[bytes] = []
    with subprocess.Popen(
        [SYSTEM_PYTHON, "-I", "-S", log_relay.__file__], stdin=subprocess.PIPE, stdout=write_end
    ) as relay:
        os.close(write_end)
        assert relay.stdin is not None
        for number in range(LINES):
            relay.stdin.write(b"%d %s\n" % (number, b"x" * 100))
        relay.stdin.flush()
        sent = LINES
        with os.fdopen(read_end, "rb") as reader:
            reading = threading.Thread(target=lambda: lines.extend(reader))
            reading.start()
            while not any(
                line.startswith(b"later") for line in lines
            ):  # it follows the report of the lines that were dropped before
                assert sent < LINES + TIMEOUT_S / POLL_S
                relay.stdin.write(b"later\n")
                relay.stdin.flush()
                sent += 1
                time.sleep(POLL_S)
            relay.stdin.close()
            reading.join(TIMEOUT_S)
    reports = [int(line.split()[1]) for line in lines if line.startswith(b"log_relay: ")]
    assert sum(reports) > LINES / 2
    assert sum(reports) + len(lines) - len(reports) == sent


def test_command_behind_a_relay_ends_although_nothing_reads_the_journal() -> None:
    """Systemd gives a service a socket of the journal as its output."""
    ours, its = socket.socketpair()
    with ours, its:
        done = subprocess.run(
            [SYSTEM_PYTHON, "-I", log_relay.__file__, "sh", "-c", "yes $(printf %01000d 1) | head -c 1000000; exit 3"],
            stdout=its.fileno(),
            stderr=its.fileno(),
            timeout=TIMEOUT_S,
            check=False,
        )
    assert done.returncode == 3


def test_agent_names_all_invalid_variables() -> None:
    """The exit code is 2, and there is no traceback."""
    with spawn("serf_agent", SERVICE_PORT="x") as process:
        output = process.communicate(timeout=TIMEOUT_S)[0].decode()

    assert process.returncode == 2
    keys = [line.removeprefix("serf agent: ").split(":")[0] for line in output.splitlines()]
    assert keys == ["NODE", "NODE_RUN", "SERF_ROLE", "SERVICE_PORT"]


def test_agent_starts_when_its_service_accepts_connections(tmp_path: Path) -> None:
    """Otherwise a node would be announced before it can answer."""
    program = tmp_path / "bin" / "serf"
    program.parent.mkdir()
    program.write_text('#!/bin/sh\necho "became $@"\n')
    program.chmod(0o755)
    with socket.socket() as service:
        service.bind(("127.0.0.1", 0))
        environ = {
            "NODE": "web1",
            "NODE_RUN": str(tmp_path),
            "SERF_ROLE": "backend",
            "NODE_ADDRESS": "127.0.0.1",
            "SERVICE_PORT": str(service.getsockname()[1]),
            "PATH": f"{program.parent}:{os.environ['PATH']}",
        }
        with spawn("serf_agent", **environ) as process:
            until((tmp_path / "serf.json").exists, "the agent's settings")
            time.sleep(0.2)
            assert process.poll() is None
            service.listen()
            output = process.communicate(timeout=TIMEOUT_S)[0].decode()

    assert output == f"became agent -config-file={tmp_path / 'serf.json'}\n"
    assert json.loads((tmp_path / "serf.json").read_text())["node_name"].startswith("web1-")
    assert json.loads((tmp_path / "serf-tags.json").read_text())["port"] == environ["SERVICE_PORT"]


# --- the handler of the state -----------------------------------------------------------------------------------


def with_fake_serf(directory: Path, script: str) -> dict[str, str]:
    """Write a program `serf` with this script; return an environment in which it is found first."""
    program = directory / "bin" / "serf"
    program.parent.mkdir()
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    return {"PATH": f"{program.parent}:{os.environ['PATH']}", "SERF_SELF_NAME": "web1"}


def answer(payload: bytes, environ: dict[str, str], *options: str) -> tuple[int, str]:
    """Run the handler as an agent does, as a file without our packages; return its exit code and output."""
    done = subprocess.run(
        [SYSTEM_PYTHON, "-I", "-S", state_handler.__file__, *options],
        input=payload,
        env=environ,
        cwd="/",
        capture_output=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert len(done.stdout) <= 1000
    return done.returncode, done.stdout.decode()


@pytest.mark.parametrize(
    ("payload", "change"),
    [
        (b"drain web1\n", "-set=state=drain -delete=drained_by"),
        (b"maint web1", "-set=state=maint -delete=drained_by"),
        (b"ready web1\n", "-delete=state -delete=drained_by"),
        (b"drain web1/shop\n", "-set=state.shop=drain"),
        (b"ready web1/shop/blog\n", "-delete=state.shop -delete=state.blog"),
    ],
)
def test_handler_sets_the_state_at_the_nodes_own_agent(payload: bytes, change: str, tmp_path: Path) -> None:
    """The key of the RPC comes from the node's file, and is in no argument."""
    key, seen = tmp_path / "key", tmp_path / "seen"
    key.write_text("secret\n")
    environ = with_fake_serf(tmp_path, f'echo "$@ at $SERF_RPC_ADDR with $SERF_RPC_AUTH" >{seen}')
    variables = {"SERF_RPC_ADDRESS": "127.9.9.1:7373", "SERF_RPC_AUTH_FILE": str(key)}

    assert answer(payload, environ | variables) == (0, "ok")
    assert seen.read_text() == f"tags {change} at 127.9.9.1:7373 with secret\n"
    seen.unlink()
    assert answer(payload, environ, "--rpc-addr=127.9.9.1:7373", f"--rpc-auth-file={key}") == (0, "ok")
    assert seen.read_text() == f"tags {change} at 127.9.9.1:7373 with secret\n"


def test_handler_accepts_serfs_own_variables(tmp_path: Path) -> None:
    """Nodes that were not set up by rosterd have these variables, or use Serf's defaults."""
    seen = tmp_path / "seen"
    environ = with_fake_serf(tmp_path, f'echo "$SERF_RPC_ADDR $SERF_RPC_AUTH" >{seen}')

    assert answer(b"drain web1\n", environ | {"SERF_RPC_ADDR": "127.9.9.1:7373", "SERF_RPC_AUTH": "k"}) == (0, "ok")
    assert seen.read_text() == "127.9.9.1:7373 k\n"


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"\n",
        b"DRAIN\n",
        b" drain web1",
        b"drain;id\n",
        b"\xff\n",
        b"drain\0",
        b"d" * 9000,
    ],
)
def test_payload_with_an_unknown_state_is_refused(payload: bytes, tmp_path: Path) -> None:
    """`serf` is not run, and the answer does not repeat the payload."""
    environ = with_fake_serf(tmp_path, f"touch {tmp_path}/ran")

    assert answer(payload, environ) == (0, "error: the payload is none of ready, drain, maint")
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("payload", "why"),
    [
        (b"maint\n", "the payload names no node: write STATE NAME"),
        (b"drain \n", "the payload names no node: write STATE NAME"),
        (b"drain web2\n", "the payload names another node"),
        (b"drain web1\n\n", "the payload names another node"),
        (b"drain web1 web2\n", "the payload names another node"),
        (b"drain -set role=x", "the payload names another node"),
        (b"drain web1" + b"x" * 9000, "the payload names another node"),
        (b"drain web1/", "the payload names a service that cannot be one"),
        (b"drain web1/shop=x", "the payload names a service that cannot be one"),
        (b"drain web1/shop/-set", "the payload names a service that cannot be one"),
    ],
)
def test_query_for_no_node_or_another_one_is_refused(payload: bytes, why: str, tmp_path: Path) -> None:
    """A query without a filter reaches every node, and only the named one may change."""
    environ = with_fake_serf(tmp_path, f"touch {tmp_path}/ran")

    assert answer(payload, environ) == (0, f"error: {why}")
    assert not (tmp_path / "ran").exists()


def test_agent_that_does_not_name_the_node_changes_nothing(tmp_path: Path) -> None:
    """Without its own name a node cannot compare it with that in the query."""
    environ = {**with_fake_serf(tmp_path, f"touch {tmp_path}/ran"), "SERF_SELF_NAME": ""}
    assert "no SERF_SELF_NAME" in answer(b"drain web1\n", environ)[1]
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("script", "why"),
    [
        ("echo 'Error setting tags: too long'; exit 1", "serf tags: Error setting tags: too long"),
        ("head -c 5000 /dev/zero | tr '\\0' x; exit 1", f"serf tags: {'x' * 482}"),
    ],
)
def test_error_of_serf_is_the_answer(script: str, why: str, tmp_path: Path) -> None:
    """The answer is short enough for the agent, and the exit code is 0: the agent drops answers of failed handlers."""
    assert answer(b"drain web1\n", with_fake_serf(tmp_path, script)) == (0, f"error: {why}")


def test_state_without_room_is_refused_and_not_left_in_the_tags_file(tmp_path: Path) -> None:
    """Serf saves tags before it refuses them, and then does not start with that file."""
    file, tags = tmp_path / "tags", {"pad": "x" * 500}
    file.write_text(json.dumps(tags))
    with SerfAgent(free_address(), tmp_path / "agent", "web1", settings={"tags_file": str(file)}) as agent:
        environ = {"PATH": os.environ["PATH"], "SERF_SELF_NAME": "web1"}
        _, text = answer(b"drain web1\n", environ, "--rpc-addr={}:{}".format(*agent.rpc_address))
    assert "no room" in text
    assert json.loads(file.read_text()) == tags


def test_missing_key_file_or_program_is_the_answer(tmp_path: Path) -> None:
    absent = {"PATH": str(tmp_path), "SERF_SELF_NAME": "web1", "SERF_RPC_AUTH_FILE": f"{tmp_path}/key"}
    code, text = answer(b"drain web1\n", absent)
    assert (code, text) == (0, f"error: [Errno 2] No such file or directory: '{tmp_path}/key'")
    (tmp_path / "key").write_text("k")
    code, text = answer(b"drain web1\n", absent)
    assert (code, text) == (0, "error: [Errno 2] No such file or directory: 'serf'")


def test_handler_ends_although_serf_hangs(tmp_path: Path) -> None:
    """The agent waits for its handlers."""
    environ = with_fake_serf(tmp_path, "exec sleep 60")
    assert (
        state_handler.change_tags(["-delete=state"], environ, longest_s=0.2) == "error: serf tags: no end after 0.2 s"
    )


def reader_of(pipe: Path) -> int | None:
    """Return a write end of the pipe, or None if no process has it open for reading."""
    try:
        return os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
    except OSError:
        return None


@pytest.mark.skipif(os.geteuid() != 0, reason="makes a process the first one of a namespace, as an engine does")
def test_container_that_is_stopped_while_its_supervisor_starts_ends_at_once(tmp_path: Path) -> None:
    """The kernel drops signals for which the first process has no handler, and an engine then waits for 30 s or more.

    The definition is a pipe, which blocks supervisord while it reads its files, before it has signal handlers.
    """
    definition = tmp_path / "supervisord.conf"
    os.mkfifo(definition)
    environ = {
        "PATH": os.environ["PATH"],
        "NODE_RUN": str(tmp_path),
        "NODE_LOGS": str(tmp_path / "logs"),
        "NODE_SPOOL": str(tmp_path / "spool"),
        "NODE_SUPERVISORD": str(Path(sys.executable).with_name("supervisord")),
    }
    command = ["unshare", "--pid", "--fork", "--kill-child", sys.executable, "-m", "rosterd_node.container"]
    with subprocess.Popen([*command, str(definition)], cwd=HOME, env=environ) as engine:
        try:
            until(lambda: reader_of(definition) is not None, "a reader")
            (first,) = psutil.Process(engine.pid).children()
            first.terminate()
            assert engine.wait(TIMEOUT_S) == 0
        finally:
            engine.kill()
