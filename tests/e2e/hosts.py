"""Docker hosts of a test's own: each is an engine in namespaces, which no other program on the machine can see."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psutil

from tests.support.polling import until

WITHIN_S = 120.0

# /run is private, so that the engine has its usual sockets. The shell reaps what the engine leaves behind.
_BOOT = """
mount -t tmpfs tmpfs /run && hostname {name} && ip link set lo up || exit
dockerd --storage-driver overlay2 --data-root {folder}/data -H unix:///var/run/docker.sock -H unix://{folder}/socket &
trap 'kill $!; wait' TERM
wait
"""


@dataclass(frozen=True)
class Host:
    """A running engine. `pid` is the first process of its namespaces."""

    folder: Path
    pid: int

    @property
    def url(self) -> str:
        """The value of DOCKER_HOST."""
        return f"unix://{self.folder}/socket"

    @property
    def inside(self) -> tuple[str, ...]:
        """Goes before a command that is to run in the host's network."""
        return ("nsenter", f"--target={self.pid}", "--net")

    def docker(self, *arguments: str) -> str:
        """Run a command of Docker that must succeed, and return its output."""
        return _run("docker", f"--host={self.url}", *arguments)

    def load(self, *images: str) -> None:
        """Copy images from the machine's engine."""
        _run("bash", "-o", "pipefail", "-c", f"docker save {shlex.join(images)} | docker --host={self.url} load")


@contextmanager
def docker_host(folder: Path, images_of: Host | None = None) -> Iterator[Host]:
    """Start an engine with the folder's name as its host name. `images_of` must have no containers yet."""
    (folder / "data").mkdir(parents=True, exist_ok=True)
    if images_of:  # links take no time, and a second `load` takes long
        layers = (str(images_of.folder / "data" / name) for name in ("image", "overlay2"))
        _run("cp", "--archive", "--link", *layers, str(folder / "data"))
    namespaces = ("--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc")
    command = ("unshare", *namespaces, "sh", "-c", _BOOT.format(name=folder.name, folder=folder))
    with (folder / "log").open("ab") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            (first,) = until(psutil.Process(process.pid).children, "the namespaces", WITHIN_S)
            host = Host(folder, first.pid)
            until(lambda: _answers(host), f"the engine that logs to {log.name}", WITHIN_S, every_s=0.2)
            try:
                yield host
            finally:
                os.kill(host.pid, signal.SIGTERM)
                process.wait(WITHIN_S)
        finally:
            process.kill()


def connect(first: Host, second: Host) -> tuple[str, str]:
    """Put a cable between two hosts, and return their addresses."""
    addresses = "192.0.2.1", "192.0.2.2"
    _run(*first.inside, "ip", "link", "add", "eth0", "type", "veth", "peer", "eth0", "netns", str(second.pid))
    for host, address in zip((first, second), addresses, strict=True):
        _run(*host.inside, "sh", "-c", f"ip address add {address}/24 dev eth0 && ip link set eth0 up")
    return addresses


def _answers(host: Host) -> bool:
    return subprocess.run(["docker", f"--host={host.url}", "version"], capture_output=True, check=False).returncode == 0


def _run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=WITHIN_S, check=False)
    assert done.returncode == 0, f"{shlex.join(command)}: {done.stdout}{done.stderr}"
    return done.stdout
