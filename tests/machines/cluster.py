"""Bare machines on one network, the packages for them, and the clients of their balancer."""

import os
import shutil
import socket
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
from tests.machines.prepared import root_of
from tools.fresh.roots import run

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import TracebackType

    from tools.fresh.options import Distro

WEB_PORT = 3000
WEB = f"""
import asyncio
from pathlib import Path

body = Path("/srv/index.html").read_bytes()
head = b"HTTP/1.1 200 OK\\r\\nX-Demo: %s\\r\\nContent-Length: %d\\r\\n\\r\\n" % (body, len(body))
missing = b"HTTP/1.1 404 Not Found\\r\\nContent-Length: 0\\r\\n\\r\\n"

class Web(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport, self.received = transport, b""

    def data_received(self, data):
        *requests, self.received = (self.received + data).split(b"\\r\\n\\r\\n")
        for request in requests:
            page = head if request.startswith(b"HEAD") else head + body
            self.transport.write(missing if request.startswith(b"GET /missing") else page)

async def main():
    await (await asyncio.get_running_loop().create_server(Web, port={WEB_PORT}, backlog=1024)).serve_forever()

asyncio.run(main())
"""
"""Answers each request but that for /missing with the page, also on kept connections, with little processor time."""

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

MAX_LOAD_S = 1200.0


def newer(package: Path, version: str, directory: Path) -> Path:
    """Return the same package with a later version."""
    folder = directory / package.name.partition("_")[0]
    run(["dpkg-deb", "--raw-extract", str(package), str(folder)], REPACK_S)
    old = package.name.split("_")[1]
    for name in ("DEBIAN/control", "usr/lib/rosterd/rosterd/__init__.py"):
        if (file := folder / name).exists():
            file.write_text(file.read_text(encoding="utf-8").replace(old, version), encoding="utf-8")
    run(["dpkg-deb", "--root-owner-group", "-Znone", "--build", str(folder), str(directory)], REPACK_S)
    return next(directory.glob(f"{folder.name}_{version}_*.deb"))


def rebuilt(package: Path, marker: str, directory: Path) -> None:
    """Replace a package by one of the same version that also has an empty file, with this name, in its top folder."""
    run(["dpkg-deb", "--raw-extract", str(package), str(directory)], REPACK_S)
    (directory / marker).touch()
    run(["dpkg-deb", "--root-owner-group", "-Znone", "--build", str(directory), str(package)], REPACK_S)


class Visited(Protocol):
    """The target of clients' requests: a machine, or an address that machines share."""

    @property
    def address(self) -> str:
        """The address."""


class Cluster:
    """The machines of one test, by name; leaving the context removes all of them.

    With a gateway, machines have a default route, so a join does not tie their agents to an address.
    """

    def __init__(self, distro: Distro, packages: list[Path], *, has_gateway: bool = False) -> None:
        self.packages = packages
        self.distro = distro
        self._has_gateway = has_gateway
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

    def machine(self, name: str, *layers: Path) -> Machine:
        """Boot one more machine; without layers, a bare one."""
        machine = Machine(name, (*layers, self._root), self._folder(name), self.network, has_gateway=self._has_gateway)
        return self._stack.enter_context(machine)

    def _folder(self, name: str) -> Path:
        return Path(self._stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{name}-", dir=FOLDER)))

    def clone(self, original: Machine) -> Machine:
        """Boot a copy of a machine's disk at another address."""
        layer = self._folder("disk") / "layer"
        original.copy_disk(layer)
        return self.machine(original.name, layer, *original.layers[:-1])

    def balancer(self, name: str) -> Machine:
        """Boot a machine with both packages."""
        return self._installed(name, "balancer", self.packages)

    def _installed(self, name: str, kind: str, packages: list[Path]) -> Machine:
        """Boot a machine with these packages. The first of a kind installs them, and the others get its disk."""
        layer = packages[0].parent / self.distro.suite / kind
        if layer.exists():
            return self.machine(name, layer)
        machine = self.machine(name)
        with stopwatch(f"packages of a {kind}"):
            self.install(machine, *packages)
        machine.copy_disk(layer)
        return machine

    def layer_with(self, kind: str, debian_packages: str, before: str = "true") -> Path:
        """Return a layer with packages of Debian, which is kept with the root. The command `before` prepares them."""
        layer = self._root.with_name(kind)
        if not layer.exists():
            machine = self.machine(kind)
            machine.succeed(before)
            machine.apt(f"install --no-install-recommends {debian_packages}")
            machine.copy_disk(layer)
            machine.cut_power()
        return layer

    def install(self, machine: Machine, *packages: Path) -> str:
        """Install packages as a user does; return apt's output."""
        for package in packages:
            shutil.copy(package, machine.root / "srv")
        files = " ".join(f"/srv/{one.name}" for one in packages)
        return machine.apt(f"install --no-install-recommends --allow-downgrades {files}")

    def web_node(self, name: str) -> Machine:
        """Boot a machine with a web server, and the package for nodes."""
        machine = self._installed(name, "node", self.packages[:1])
        start_web_server(machine)
        return machine

    def install_node(self, machine: Machine) -> None:
        """Install the package for nodes."""
        self.install(machine, *(one for one in self.packages if one.name.startswith("rosterd-node_")))

    def web_server(self, name: str) -> Machine:
        """Boot a machine whose web server answers with its name."""
        machine = self.machine(name)
        start_web_server(machine)
        return machine


def start_web_server(machine: Machine) -> None:
    """Start a web server that answers with the machine's name, now and at each boot."""
    (machine.root / "srv/index.html").write_text(machine.name, encoding="utf-8")
    (machine.root / "usr/local/lib/web.py").write_text(WEB, encoding="utf-8")
    (machine.root / "etc/systemd/system/web.service").write_text(WEB_UNIT, encoding="utf-8")
    machine.succeed("systemctl enable --now web")
    until(lambda: machine.run(f"curl -s localhost:{WEB_PORT}").code == 0, "web server")


def answers(balancer: Machine) -> set[str]:
    """Return the names of the web nodes that answer eight requests to a balancer."""
    return set(balancer.run(f"curl -s -m 5 -w '\\n' 'http://{balancer.address}/?[1-8]'").output.split())


def answered(load: Load, since: float, until_s: float = float("inf")) -> set[str | None]:
    """Return the names of the web servers that have answered the requests of a span."""
    return {sample.mark for sample in load.samples if since <= sample.sent and sample.done <= until_s}


def tell_haproxy(balancer: Machine, command: str) -> str:
    """Send a command to HAProxy's runtime socket, and return the response."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(UNTIL_S)
        connection.connect(str(balancer.root / "run/rosterd/haproxy.sock"))
        connection.sendall(f"{command}\n".encode())
        with connection.makefile() as response:
            return response.read().strip()


def servers_at(balancer: Machine, web: Machine) -> set[str]:
    """Return the names of HAProxy's servers at a machine's address."""
    rows = (line.split() for line in tell_haproxy(balancer, "show servers state").splitlines()[2:])
    return {name for _, _, _, name, address, *_ in rows if address == web.address}


def until(condition: Callable[[], bool], what: str, within_s: float = UNTIL_S) -> None:
    """Wait until the condition holds."""
    polling.until(condition, what, within_s, every_s=0.3)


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
