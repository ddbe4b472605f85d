"""examples/ansible on this host: each machine of the inventory is a mount namespace with a real `rosterd-node`.

The balancer runs already, and the packages count as installed. So scripts stand in for `dpkg-query`, `rosterd init`
and the balancer's own `rosterd-node`. tests/machines has those, and ssh.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from rosterd_node.member.join_token import Token, encode
from testbed.balancer import Balancer
from testbed.loopback import RPC_PORT
from tests.machines.fleet import EXAMPLE, Run
from tests.support.node_machine import KEY, NodeMachine, node_machine
from tests.support.own_file import HEAD, backend

PACKAGES = ("rosterd", "rosterd-node")
PLAY_S = 900


def backend_of(service):
    return backend(service, "option httpchk GET /check", "retries 3", "option redispatch 1", options="check inter 300")


class LocalFleet:
    """`home` is the operator's copy of the example. The balancer is lb1, and its service `nodes` takes `backend`."""

    def __init__(self, directory: Path, balancer: Balancer, stack: ExitStack) -> None:
        self.balancer = balancer
        self.home = directory / "ansible"
        self.machines: dict[str, NodeMachine] = {}
        self.inventory: dict[str, dict[str, dict[str, object]]] = {"balancers": {}, "web": {}}
        self._directory = directory
        self._stack = stack
        shutil.copytree(EXAMPLE, self.home, ignore=shutil.ignore_patterns("group_vars", "rosterd", "packages"))
        shutil.copytree(balancer.daemon.directory, self.home / "rosterd", ignore=shutil.ignore_patterns("*.log"))
        (self.home / "packages").mkdir()
        for name in PACKAGES:
            (self.home / f"packages/{name}_1_all.deb").touch()
        self._add_balancer()

    def _add_balancer(self) -> None:
        host = self._add("balancers", "lb1", {})
        token = json.dumps({"token": encode(Token((self.balancer.address,), KEY, int(time.time()) + 3600))})
        settings = f"ROSTERD_SETTINGS={self.balancer.daemon.settings_file}"
        _script(host.directory / "rosterd-node", f"echo '{token}'")
        _script(host.directory / "rosterd", f'[ "$1" = init ] || {settings} exec {sys.executable} -m rosterd "$@"')

    def add(self, name: str, role: str = "backend", **tags: str) -> NodeMachine:
        """Put a machine that has not joined into the inventory."""
        machine = self._add("web", name, {"rosterd_node_role": role, "rosterd_node_tags": tags})
        own = {"rosterd_node_port": machine.web.port, "rosterd_node_options": [f"--address={machine.web.address}"]}
        self.inventory["web"][name] |= own
        _script(machine.directory / "rosterd-node", f'exec {sys.executable} -m rosterd_node.command "$@"')
        return machine

    def _add(self, group: str, name: str, variables: dict[str, object]) -> NodeMachine:
        machine = self.machines[name] = self._stack.enter_context(node_machine(self._directory / name))
        kept = machine.path(Path("/var/lib/rosterd-ansible"))
        kept.mkdir()
        for package in PACKAGES:
            (kept / f"{package}.deb").touch()
        _script(machine.directory / "dpkg-query", "\n".join(f"echo installed {each}_1_all.deb" for each in PACKAGES))
        rpc = f"{machine.web.address}:{RPC_PORT}"
        environ = f"PATH={machine.directory}:$PATH SERF_RPC_ADDRESS={rpc} SERF_RPC_ADDR={rpc}"
        python = machine.directory / "python"
        _script(python, f'{environ} exec nsenter --target={machine.pid} --mount {sys.executable} "$@"')
        connection = {"ansible_connection": "local", "ansible_become": False, "ansible_python_interpreter": str(python)}
        self.inventory[group][name] = connection | variables
        return machine

    def unreachable(self, group: str, name: str) -> None:
        """Put a host that no connection reaches at the top of a group: its `ssh` is a script that fails."""
        _script(self._directory / "ssh", "exit 255")
        host = {"ansible_connection": "ssh", "ansible_ssh_executable": str(self._directory / "ssh")}
        self.inventory[group] = {
            name: {**host, "rosterd_node_role": "backend", "rosterd_node_port": 1}
        } | self.inventory[group]

    def write_settings(self, changes: dict[str, object]) -> None:
        """Change the operator's settings, and not the balancer's."""
        daemon = self.balancer.daemon
        installed, daemon.directory = daemon.directory, self.home / "rosterd"
        self.balancer.write_settings(changes)
        daemon.directory = installed

    def edit(self, name: str, old: str, new: str) -> None:
        file = self.home / "rosterd" / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new, 1))

    def run(self, *options: str, fails: bool = False) -> Run:
        """Run site.yml, and require that it succeeds or fails."""
        groups = {group: {"hosts": hosts} for group, hosts in self.inventory.items()}
        (self.home / "inventory.json").write_text(json.dumps(groups))
        command = ["ansible-playbook", "--inventory=inventory.json", "site.yml", *options]
        environ = os.environ | {"ANSIBLE_HOME": str(self._directory / "home"), "ANSIBLE_PIPELINING": "true"}
        done = subprocess.run(
            command, cwd=self.home, env=environ, input="", capture_output=True, text=True, timeout=PLAY_S, check=False
        )
        run = Run(done.returncode, done.stdout + done.stderr)
        assert bool(run.code) == fails, run.output[-8000:]
        return run


def _script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@contextmanager
def local_fleet(directory: Path) -> Iterator[LocalFleet]:
    """Run a balancer without members."""
    if not shutil.which("ansible-playbook"):
        pytest.skip("needs Ansible, which `make examples` installs")
    etc = directory / "etc"
    etc.mkdir()
    (etc / "haproxy.cfg.j2").write_text(HEAD + backend_of("nodes"))
    services = [{"name": "nodes", "match": {"role": "backend"}}]
    settings = {"proxy": {"template_file": str(etc / "haproxy.cfg.j2")}, "services": services}
    with Balancer(directory, settings, encrypt_key=KEY) as balancer, ExitStack() as stack:
        balancer.daemon.directory = etc
        balancer.write_settings()
        balancer.start()
        yield LocalFleet(directory, balancer, stack)
