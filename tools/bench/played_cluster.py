"""HAProxy and the daemon beside a fake agent, with a real web server for each member."""

from contextlib import contextmanager
from dataclasses import dataclass
from types import MappingProxyType
from typing import TYPE_CHECKING

from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.loopback import free_address
from testbed.releases import PRESENT, Release
from tools.bench.children import WEB_PORT, WebFarm
from tools.bench.contenders.rosterd import DaemonProcess
from tools.bench.played_agent import PlayedAgent

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class PlayedCluster:
    """The parts of the cluster. `addresses` has the initial members."""

    addresses: tuple[str, ...]
    farm: WebFarm
    agent: PlayedAgent
    haproxy: HAProxyProcess
    daemon: DaemonProcess

    @property
    def target(self) -> tuple[str, int]:
        """The address and port for plain HTTP."""
        return self.haproxy.address, self.haproxy.port

    def new_web_servers(self, count: int) -> list[str]:
        """Start web servers that are not members yet."""
        addresses = [free_address(WEB_PORT) for _ in range(count)]
        for address in addresses:
            self.farm.open(address)
        return addresses


@contextmanager
def played_cluster(
    directory: Path,
    members: int,
    environ: Mapping[str, str] = MappingProxyType({}),
    prefix: tuple[str, ...] = (),
    binary: str = BINARY,
    release: Release = PRESENT,
) -> Iterator[PlayedCluster]:
    """Create a cluster in a directory. HAProxy and the daemon are not started, but stopped at the end.

    `environ` is added to the environment of the daemon, and `prefix` goes before HAProxy's command.
    """
    directory.mkdir(exist_ok=True)
    addresses = tuple(free_address(WEB_PORT) for _ in range(members))
    haproxy = HAProxyProcess(directory, prefix=prefix, binary=binary)
    with WebFarm() as farm, PlayedAgent(addresses) as agent:
        for address in addresses:
            farm.open(address)
        daemon = DaemonProcess(directory, haproxy, agent.rpc_address, environ, release)
        try:
            yield PlayedCluster(addresses, farm, agent, haproxy, daemon)
        finally:
            daemon.end()
            haproxy.stop()
