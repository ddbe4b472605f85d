"""Machines with sshd, and a control machine that has Debian's Ansible, examples/ansible and the packages."""

import re
import shutil
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.machines.cluster import Cluster
from tests.machines.machine import Machine
from tools.fresh.machine import TREE

EXAMPLE = TREE / "examples/ansible"
HOME = "srv/ansible"
PLAY_S = 1200.0

ACCOUNT = """
useradd --create-home --password '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
install -D --owner=admin /dev/stdin ~admin/.ssh/authorized_keys
# The machines reach no mirror. The packages that they need are in apt's cache.
touch /var/lib/apt/lists
"""
SSH_CONFIG = "User admin\nStrictHostKeyChecking accept-new\nServerAliveInterval 10\n"


@dataclass(frozen=True)
class Run:
    """A run of `ansible-playbook` that has ended."""

    code: int
    output: str

    def hosts_with(self, count: str) -> set[str]:
        """Return the hosts for which a count of the recap, such as `changed`, is not 0."""
        return set(re.findall(rf"(?m)^(\S+) +:(?= ok=).* {count}=[1-9]", self.output))


class Fleet:
    """The machines that the control machine reaches by their names, as the user admin with sudo."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.machines: dict[str, Machine] = {}
        self._sshd = cluster.layer_with("sshd", "openssh-server sudo python3-apt")
        ansible = cluster.layer_with("ansible", "ansible ansible-lint openssh-client git")
        self.control = cluster.machine("control", ansible)
        self.control.succeed("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat >~/.ssh/config", SSH_CONFIG)
        shutil.copytree(EXAMPLE, self.home)
        (self.home / "packages").mkdir(exist_ok=True)
        for package in cluster.packages:
            shutil.copy(package, self.home / "packages")

    @property
    def home(self) -> Path:
        """The operator's copy of the example, seen from here."""
        return self.control.root / HOME

    def add(self, name: str) -> Machine:
        """Boot a machine with sshd, and without our packages."""
        machine = self.cluster.machine(name, self._sshd)
        machine.succeed(f"set -e{ACCOUNT}", self.control.succeed("cat ~/.ssh/id_ed25519.pub"))
        self.register(name, machine)
        return machine

    def register(self, name: str, machine: Machine) -> None:
        """Let the control machine find a machine by this name."""
        self.control.succeed(f"sed -i '/ {name}$/d' /etc/hosts && echo {machine.address} {name} >>/etc/hosts")
        self.machines[name] = machine

    def run(self, arguments: str, folder: str = HOME) -> Run:
        """Run `ansible-playbook` in a folder of the control machine, and boot the machines that it reboots."""
        command = self.control.inside(f"cd /{folder} && timeout {PLAY_S:g} ansible-playbook {arguments}", "--net")
        with tempfile.TemporaryFile("w+") as output:
            with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
                while process.poll() is None:
                    self.complete_reboots()
                    time.sleep(0.2)
            output.seek(0)
            return Run(process.returncode, output.read())

    def succeed(self, arguments: str, folder: str = HOME) -> Run:
        """Run `ansible-playbook`, which must succeed."""
        run = self.run(arguments, folder)
        assert run.code == 0, run.output[-8000:]
        return run

    def fail(self, arguments: str, *expected: str) -> Run:
        """Run `ansible-playbook`, which must fail, and print these texts."""
        run = self.run(arguments)
        assert run.code != 0, run.output[-8000:]
        assert all(text in run.output for text in expected), run.output[-8000:]
        return run

    def complete_reboots(self) -> None:
        for machine in list(self.machines.values()):
            machine.boot_if_ended()
