"""Bare machines on one network, the packages for them, and the clients of their balancer."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, Self

from demo.traffic.load import Load, LoadPlan, failures
from testbed import polling
from testbed.island import SharedNetwork
from testbed.load import load_in_a_thread
from tests.machines.host import FOLDER
from tests.machines.machine import Machine
from tools.fresh.roots import Roots, run

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import TracebackType

    from tools.fresh.options import Distro

PACKAGES = ("systemd", "systemd-sysv", "dbus", "iproute2", "python3", "curl")
"""The packages of a machine before a test, besides Debian's base: a network, and Python for its web server."""

WEB_PORT = 3000
WEB = f"""
import asyncio
from pathlib import Path

body = Path("/srv/index.html").read_bytes()
head = b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n" % len(body)

class Web(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport, self.received = transport, b""

    def data_received(self, data):
        *requests, self.received = (self.received + data).split(b"\\r\\n\\r\\n")
        for request in requests:
            self.transport.write(head if request.startswith(b"HEAD") else head + body)

async def main():
    await (await asyncio.get_running_loop().create_server(Web, port={WEB_PORT}, backlog=1024)).serve_forever()

asyncio.run(main())
"""
"""Answers each request with the page, also on kept connections, with little processor time."""

WEB_UNIT = """
[Service]
ExecStart=/usr/bin/python3 /usr/local/lib/web.py
StandardError=null
[Install]
WantedBy=multi-user.target
"""
UNTIL_S = 60.0
REPACK_S = 120.0
RATE = float(os.environ.get("RATE") or 200)
"""Requests a second of the clients."""

MAX_LOAD_S = 300.0


def root_of(distro: Distro) -> Path:
    """Return the shared root file system for machines of a release; make it if it is missing or old."""
    archive, root = Roots(FOLDER, PACKAGES).make(distro), FOLDER / distro.suite
    if not root.exists() or root.stat().st_ctime < archive.stat().st_mtime:
        shutil.rmtree(root, ignore_errors=True)
        Roots(FOLDER).unpack(archive, root)
    return root


def newer(package: Path, version: str, directory: Path) -> Path:
    """Return the same package with a later version."""
    folder = directory / package.name.partition("_")[0]
    run(["dpkg-deb", "--raw-extract", str(package), str(folder)], REPACK_S)
    old = package.name.split("_")[1]
    for name in ("DEBIAN/control", "usr/lib/rosterd/rosterd/__init__.py"):
        if (file := folder / name).exists():
            file.write_text(file.read_text(encoding="utf-8").replace(old, version), encoding="utf-8")
    run(["dpkg-deb", "--root-owner-group", "-Zgzip", "--build", str(folder), str(directory)], REPACK_S)
    return next(directory.glob(f"{folder.name}_{version}_*.deb"))


class Visited(Protocol):
    """The target of clients' requests: a machine, or an address that machines share."""

    @property
    def address(self) -> str:
        """The address."""


class Cluster:
    """The machines of one test, by name; leaving the context removes all of them."""

    def __init__(self, distro: Distro, packages: list[Path]) -> None:
        self.packages = packages
        self.network = SharedNetwork()
        self._root = root_of(distro)
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        self._stack.enter_context(self.network)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stack.close()

    def machine(self, name: str) -> Machine:
        """Boot one more bare machine."""
        top = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=FOLDER))
        return self._stack.enter_context(Machine(name, self._root, top, self.network))

    def install(self, machine: Machine, *packages: Path) -> str:
        """Install packages as a user does; return apt's output."""
        for package in packages:
            shutil.copy(package, machine.root / "srv")
        machine.apt("update")
        files = " ".join(f"/srv/{one.name}" for one in packages)
        return machine.apt(f"install --no-install-recommends --allow-downgrades {files}")

    def web_node(self, name: str) -> Machine:
        """Boot a machine with a web server, and install the package for nodes."""
        machine = self.web_server(name)
        self.install_node(machine)
        return machine

    def install_node(self, machine: Machine) -> None:
        """Install the package for nodes."""
        self.install(machine, *(one for one in self.packages if one.name.startswith("rosterd-node_")))

    def web_server(self, name: str) -> Machine:
        """Boot a machine whose web server answers with its name."""
        machine = self.machine(name)
        (machine.root / "srv/index.html").write_text(name, encoding="utf-8")
        (machine.root / "usr/local/lib/web.py").write_text(WEB, encoding="utf-8")
        (machine.root / "etc/systemd/system/web.service").write_text(WEB_UNIT, encoding="utf-8")
        machine.succeed("systemctl enable --now web")
        return machine


def answers(balancer: Machine) -> set[str]:
    """Return the names of the web nodes that answer eight requests to a balancer."""
    return set(
        balancer.run(f"for i in $(seq 8); do curl -s -m 5 http://{balancer.address}/; echo; done").output.split()
    )


def until(condition: Callable[[], bool], what: str, within_s: float = UNTIL_S) -> None:
    """Wait until the condition holds."""
    polling.until(condition, what, within_s, every_s=0.1)


@contextmanager
def stopwatch(task: str) -> Iterator[None]:
    """Print the duration of an operator's task."""
    begin = time.monotonic()
    yield
    sys.stdout.write(f"task: {task}: {time.monotonic() - begin:.1f} s\n")


@contextmanager
def traffic(cluster: Cluster, balancer: Visited) -> Iterator[Load]:
    """Send requests to a balancer meanwhile, print their number, and fail if a request failed."""
    with load_on(cluster, balancer) as load:
        yield load
    failed = failures(load.samples, 0.0, float("inf"))
    lasted = load.samples[-1].sent - load.samples[0].sent
    sys.stdout.write(f"{len(load.samples)} requests, {len(load.samples) / lasted:.0f}/s, failed: {failed or 0}\n")
    assert failed == (), failed


@contextmanager
def outage(cluster: Cluster, balancer: Visited, what: str) -> Iterator[Load]:
    """Send requests to a balancer that is interrupted once, and print the number of failures; none may fail later."""
    with load_on(cluster, balancer) as load:
        yield load
        back = time.monotonic()
        time.sleep(1)
    assert failures(load.samples, back, float("inf")) == ()
    failed = [sample for sample in load.samples if sample.failure]
    lasted = failed[-1].done - failed[0].sent if failed else 0.0
    sys.stdout.write(f"machines: {what}: {len(failed)} of {len(load.samples)} requests failed, within {lasted:.1f} s\n")


@contextmanager
def load_on(cluster: Cluster, balancer: Visited) -> Iterator[Load]:
    """Send requests to a balancer until the context exits."""
    plan = LoadPlan(
        balancer.address,
        80,
        network=cluster.network.network,
        rate=RATE,
        most=int(RATE * MAX_LOAD_S),
        longest_s=MAX_LOAD_S,
    )
    with load_in_a_thread(plan, cluster.network.enter) as load:
        until(lambda: len(load.samples) > 10, "traffic")
        yield load
        time.sleep(1)  # requests after the last change count too
