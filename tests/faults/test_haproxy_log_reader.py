"""A stopped reader of the output of HAProxy or of the agent, which the commands of the shipped files start."""

import os
import shlex
import signal
import socket
import subprocess
import sys
from configparser import RawConfigParser
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

from demo.local.cluster import HOME
from demo.local.programs import find_program
from rosterd_node import log_relay
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.loopback import GOSSIP_PORT, RPC_PORT, free_address
from testbed.polling import until
from testbed.serf_agent import SerfAgent
from tests.support.stalled_reader import stopped_reader

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

STARTS_WITHIN_S = 60.0
ANSWERS_WITHIN_S = 60.0
ROUNDS = 900
"""The changes of a server's state; their lines are several times as long as a pipe's buffer."""

PACKETS = 1000
NO_ALIVE_MESSAGE = b"\x04\xc1"
"""The type of a gossip message without a body that can be decoded."""

NODE = "haproxy/supervisord.conf"
STANDALONE = "haproxy/standalone/supervisord.conf"
UNIT = "haproxy/standalone/haproxy.service.conf"
AGENT_UNIT = "haproxy/standalone/serf.service"


def command_in(file: str, haproxy: HAProxyProcess) -> list[str]:
    """Return the command with which this file starts HAProxy, with the paths of the test."""
    if file == UNIT:
        line = next(line for line in (HOME / UNIT).read_text(encoding="utf-8").splitlines() if "EXTRAOPTS=" in line)
        options = line.partition("EXTRAOPTS=")[2].rstrip('"')
        command = f"/usr/sbin/haproxy -W -db -f /var/lib/rosterd/haproxy.cfg {options}"
    else:
        parser = RawConfigParser(delimiters=("=",), comment_prefixes=(";",))
        parser.read(HOME / file, encoding="utf-8")
        command = parser["program:haproxy"]["command"]
    for path in ("%(ENV_NODE_STATE)s/haproxy.cfg", "/var/lib/rosterd/haproxy.cfg"):
        command = command.replace(path, str(haproxy.config))
    for path in ("%(ENV_NODE_RUN)s/master.sock,mode,660", "/run/rosterd/master.sock,mode,660,group,rosterd"):
        command = command.replace(path, f"{haproxy.master_socket},mode,660")
    words = shlex.split(command.replace("%(ENV_NODE_PYTHON)s", sys.executable).replace("%(ENV_NODE_HOME)s", str(HOME)))
    # The test may run as any user; another test checks the privileges that the file gives HAProxy.
    if "/usr/bin/setpriv" in words:
        words = words[words.index("/usr/sbin/haproxy") :]
    return [BINARY if word in ("haproxy", "/usr/sbin/haproxy") else word for word in words]


@contextmanager
def started(command: list[str], output: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command with its output in the pipe at `output`."""
    with output.open("ab", buffering=0) as pipe:
        process = subprocess.Popen(command, cwd=HOME, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe)
    try:
        yield process
    finally:
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(ANSWERS_WITHIN_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def until_answered(haproxy: HAProxyProcess) -> None:
    """Wait until the worker answers on its runtime socket."""

    def answers() -> bool:
        try:
            return "Pid" in haproxy.ask("show info")
        except OSError:
            return False

    until(answers, "the worker to answer", STARTS_WITHIN_S)


def request(haproxy: HAProxyProcess) -> bytes:
    """Send a request; return the first line of the answer."""
    with socket.create_connection((haproxy.address, haproxy.port), ANSWERS_WITHIN_S) as client:
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return client.recv(4096).split(b"\r\n")[0]


@pytest.mark.parametrize("file", [NODE, STANDALONE, UNIT])
def test_haproxy_serves_while_the_reader_of_its_output_is_stopped(file: str, tmp_path: Path) -> None:
    """Each change of a server's state is a line or two on standard error."""
    haproxy = HAProxyProcess(tmp_path)
    lines = ("http-request return status 200", "server web 127.0.0.1:9 check inter 60s")
    haproxy.config.write_text(haproxy.text("first", *lines), encoding="utf-8")
    with stopped_reader(tmp_path / "pipe"), started(command_in(file, haproxy), tmp_path / "pipe"):
        until_answered(haproxy)
        for _ in range(ROUNDS // 50):
            changes = ["set server nodes/web state maint", "set server nodes/web state ready"] * 50
            haproxy.ask(";".join(changes))
        assert [request(haproxy) for _ in range(12)] == [b"HTTP/1.1 200 OK"] * 12


def agent_command_in(file: str, address: str, directory: Path) -> list[str]:
    """Return the command with which this file starts the Serf agent, with an address of the test."""
    if file == NODE:
        variables = {
            "PATH": os.environ["PATH"],
            "NODE": "web",
            "NODE_RUN": str(directory),
            "NODE_ADDRESS": address,
            "SERF_ROLE": "backend",
            "SERF_GOSSIP_PORT": str(GOSSIP_PORT),
            "SERF_RPC_ADDRESS": f"{address}:{RPC_PORT}",
        }
        assignments = [f"{key}={value}" for key, value in variables.items()]
        return ["env", "-i", *assignments, sys.executable, "-m", "rosterd_node.serf_agent"]
    if file == AGENT_UNIT:
        lines = (HOME / file).read_text(encoding="utf-8").splitlines()
        command = next(line for line in lines if line.startswith("ExecStart=")).removeprefix("ExecStart=")
    else:
        parser = RawConfigParser(delimiters=("=",), comment_prefixes=(";",))
        parser.read(HOME / file, encoding="utf-8")
        command = parser["program:serf"]["command"].splitlines()[-1]  # without the test for a key
    words = [word for word in shlex.split(command) if not word.startswith(("-config-", "-retry-"))]
    installed = {
        "/usr/local/bin/rosterd-log-relay": [sys.executable, log_relay.__file__],
        "/usr/bin/serf": [find_program("serf")],
    }
    words = [each for word in words for each in installed.get(word, [word])]
    return [*words, "-node=web", f"-bind={address}:{GOSSIP_PORT}", f"-rpc-addr={address}:{RPC_PORT}"]


@pytest.mark.parametrize("file", [NODE, STANDALONE, AGENT_UNIT])
def test_agent_works_while_the_reader_of_its_output_is_stopped(file: str, tmp_path: Path) -> None:
    """Each invalid packet at the gossip port is an error in the agent's log. A member can still join."""
    address = free_address()
    ask = ["serf", "members", f"-rpc-addr={address}:{RPC_PORT}"]
    other = SerfAgent(free_address(), tmp_path / "other", join=(f"{address}:{GOSSIP_PORT}",))
    with (
        stopped_reader(tmp_path / "pipe"),
        started(agent_command_in(file, address, tmp_path), tmp_path / "pipe"),
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender,
    ):
        until_listed("web", ask)
        for _ in range(PACKETS):
            sender.sendto(NO_ALIVE_MESSAGE, (address, GOSSIP_PORT))
        try:
            other.start()
            until_listed(other.name, ask)
        finally:
            other.close()


def until_listed(name: str, ask: list[str]) -> None:
    """Wait until the agent lists this member."""

    def is_listed() -> bool:
        return name.encode() in subprocess.run(ask, capture_output=True, timeout=STARTS_WITHIN_S, check=False).stdout

    until(is_listed, f"{name} to be listed", STARTS_WITHIN_S)
