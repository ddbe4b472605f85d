"""Several Docker hosts on one network of the test's own, and a stranger on that network.

    with open_lab() as lab:
        edge = lab.add("edge", ["rosterd-balancer", "rosterd-registrar"])
        web = lab.add("web", ["rosterd-registrar", "my-app"], newest=True)
        web.run("docker compose up -d")
        with lab.stranger.traffic(edge.address) as responses:
            web.kill()
        assert not failed(responses)

The network leads nowhere else. The hosts share the machine's kernel, and its files outside /run, /etc/docker and
/var/lib/rosterctl.
"""

import asyncio
import os
import shutil
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from demo.traffic.load import LoadPlan
from testbed.containers.hosts import Host, run
from testbed.containers.linked_images import link_images
from testbed.containers.programs import newest_client, newest_engine
from testbed.containers.quick_start import Response, Visits, request
from testbed.island import SharedNetwork
from testbed.load import in_a_thread

RATE = 20

needs_lab = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("dockerd"), reason="needs root and dockerd")


class Stranger:
    """A machine on the network that is no member of the cluster: the sites' client, and the hosts' router."""

    def __init__(self, network: SharedNetwork) -> None:
        self.address = network.address
        self.inside = ("nsenter", f"--net=/run/netns/{network.name}")  # goes before a command
        self._network = network

    def run(self, script: str) -> str:
        """Run a shell script that must succeed, and return its output."""
        return run(*self.inside, "sh", "-ec", script)

    def get(self, address: str, url: str = "shop/", port: int = 80, timeout_s: float = 5.0) -> Response:
        """Send one request to an address. `url` has the host name and the path."""
        with self.thread() as thread:
            return thread.submit(asyncio.run, request(port, "GET", timeout_s, address, url)).result()

    @contextmanager
    def traffic(
        self, address: str, url: str = "shop/", rate: int = RATE, methods: Sequence[str] = ("GET",)
    ) -> Iterator[list[Response]]:
        """Send `rate` requests a second to port 80, with the methods in turn. The list grows as they end."""
        plan = LoadPlan(address, 80, network=self._network.network, rate=rate)
        with in_a_thread(Visits(plan, url, methods), self._network.enter) as visits:
            yield visits.responses
        assert visits.responses

    def thread(self) -> ThreadPoolExecutor:
        """Return a thread whose sockets are on the stranger's network."""
        return ThreadPoolExecutor(1, initializer=self._network.enter)


class Lab:
    """The network and its hosts."""

    def __init__(self, folder: Path, network: SharedNetwork, cleanup: ExitStack) -> None:
        self.stranger = Stranger(network)
        self._folder, self._network, self._cleanup = folder, network, cleanup

    def add(
        self,
        name: str,
        images: Iterable[str] | Mapping[str, str] = (),
        *,
        newest: bool = False,
        containerd_store: bool = False,
    ) -> Host:
        """Boot a host that has these images of the machine's engine. A mapping gives them new names: {new: old}.

        It has the machine's Docker, or with `newest` the engine of Debian testing and the client 29.
        `containerd_store` implies `newest`, and keeps images as a new Docker 29 does. Each then takes seconds to load.
        """
        names = dict(images) if isinstance(images, Mapping) else {image: image for image in images}
        programs = (newest_client(), newest_engine()) if newest or containerd_store else ()
        host = Host(self._folder / name, self._network, programs, containerd_store=containerd_store)
        self._cleanup.callback(shutil.rmtree, host.folder)
        self._cleanup.callback(host.remove)
        has_images = not names
        if names and not containerd_store:
            has_images = link_images(names, host.folder / "data")
        host.boot()
        if not has_images:
            host.load(*names.values())
            for new, old in names.items():
                host.docker("tag", old, new)
        return host

    def add_copy(self, name: str, original: Host) -> Host:
        """Add a host with a copy of the disk of one that is off. It has another address, and is off too."""
        host = Host(self._folder / name, self._network)
        self._cleanup.callback(shutil.rmtree, host.folder)
        self._cleanup.callback(host.remove)
        host.copy_disk(original)
        return host

    @contextmanager
    def temporary_hosts(self) -> Iterator[None]:
        """Remove the hosts that are added meanwhile, so that their names are free again."""
        outer = self._cleanup
        try:
            with ExitStack() as self._cleanup:
                yield
        finally:
            self._cleanup = outer


@contextmanager
def open_lab(*, in_memory: bool = False) -> Iterator[Lab]:
    """Make a network without hosts. All is removed at the end.

    `in_memory` keeps the hosts' files off the disk, which an engine flushes many times for each container. A test
    loses nothing by that: the kernel keeps what a killed host has written in either case. A benchmark needs the disk.
    """
    with ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))  # short enough for the paths of sockets
        if in_memory:
            run("mount", "-t", "tmpfs", "-o", "mode=0700", "lab", str(folder))
            cleanup.callback(run, "umount", "--lazy", str(folder))
        yield Lab(folder, cleanup.enter_context(SharedNetwork()), cleanup)
