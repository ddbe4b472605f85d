"""A web node for `rosterd-node`: its own /etc and /var/lib in a mount namespace, and a real agent on loopback.

A script stands in for systemd, and starts the agent with the variables of the shipped unit. tests/machines has systemd.
"""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from rosterd_node.member.join_token import Token, encode
from testbed.balancer import HAPROXY_HOME, Balancer
from testbed.loopback import RPC_PORT
from testbed.web_server import WebServer

KEY = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

_BOOT = """
mount -t tmpfs tmpfs "$1"
mkdir "$1/etc" "$1/work" "$1/lib"
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$1/work" /etc
mount --bind "$1/lib" /var/lib
mkdir -p /etc/rosterd-node /var/lib/rosterd-node
echo secret > /etc/rosterd-node/rpc_key
getent passwd _serf > /dev/null || echo '_serf:x:64000:64000::/:/bin/false' >> /etc/passwd
getent group _serf > /dev/null || echo '_serf:x:64000:' >> /etc/group
echo up
read -r _
"""

_SYSTEMCTL = """#!/bin/sh
pid={directory}/pid
runs() {{ [ -f $pid ] && grep -qs . /proc/$(cat $pid)/cmdline; }}
case "$*" in
    *serf.service) exit 1 ;;
    is-*) runs ;;
    stop*|disable*) ! runs || kill $(cat $pid); while runs; do sleep 0.05; done; rm -f $pid ;;
    restart*) "$0" stop; "$0" start ;;
    start*)
        [ ! -e {directory}/broken ] || exit 1
        set -a
        eval "$(sed -n 's/^Environment=//p' {unit})"
        . /etc/rosterd-node/agent.env
        {python} -m rosterd_node.serf_agent >> {directory}/agent.log 2>&1 &
        echo $! > $pid ;;
esac
"""


@dataclass(frozen=True)
class NodeMachine:
    """The machine; `pid` is that of the process that holds its namespace."""

    directory: Path
    web: WebServer
    pid: int

    def path(self, path: Path) -> Path:
        """Return where the test finds a file of the machine."""
        return Path(f"/proc/{self.pid}/root{path}")

    def spawn(self, *command: str) -> subprocess.Popen[str]:
        """Start a program on the machine, with its errors in its output."""
        rpc = f"{self.web.address}:{RPC_PORT}"
        variables = {"PATH": f"{self.directory}:{os.environ['PATH']}", "SERF_RPC_ADDRESS": rpc, "SERF_RPC_ADDR": rpc}
        return subprocess.Popen(
            ["nsenter", f"--target={self.pid}", "--mount", f"--wd={HAPROXY_HOME.parent}", *command],
            env=os.environ | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        """Start `rosterd-node`."""
        return self.spawn(sys.executable, "-m", "rosterd_node.command", *arguments)

    def run(self, *arguments: str, code: int = 0, stdin: str = "") -> str:
        """Run `rosterd-node`, require this exit code, and return the output."""
        process = self.start(*arguments)
        output, _ = process.communicate(stdin)
        assert process.returncode == code, output
        return output

    def join(self, balancer: Balancer, *options: str, code: int = 0) -> str:
        """Join the balancer's cluster as web1."""
        token = encode(Token((balancer.address,), KEY, int(time.time()) + 3600))
        own = ("--role=backend", f"--port={self.web.port}", "--name=web1", f"--address={self.web.address}")
        return self.run("join", "-", *own, *options, code=code, stdin=token)

    def systemctl(self, action: str) -> int:
        """Start, stop or ask for the agent, and return the exit code."""
        process = self.spawn("systemctl", action, "rosterd-agent.service")
        process.communicate()
        return process.returncode


@contextmanager
def node_machine(directory: Path) -> Iterator[NodeMachine]:
    """Make a machine whose web server runs, and which is in no cluster."""
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        pytest.skip("needs root and a mount namespace")
    (directory / "files").mkdir(parents=True)
    unit = HAPROXY_HOME / "standalone" / "rosterd-agent.service"
    (directory / "systemctl").write_text(_SYSTEMCTL.format(directory=directory, unit=unit, python=sys.executable))
    (directory / "systemctl").chmod(0o755)
    command = ["unshare", "--mount", "sh", "-euc", _BOOT, "sh", str(directory / "files")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout.readline() == "up\n"
        machine = NodeMachine(directory, WebServer.start(), holder.pid)
        try:
            yield machine
        finally:
            machine.systemctl("stop")
            machine.web.kill()
