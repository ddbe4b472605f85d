"""The tested cluster: a balancer and web nodes, each with its supervisord, and the requests to the balancer.

The balancer is the shipped one with these differences: its configuration is on a small separate disk if one can be
mounted, its state is in a directory that may be deleted, and `haproxy -c` is a script that may be replaced. The check
has a timeout of three seconds, so that a hanging script does not delay the soak.
"""

import asyncio
import os
import signal
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from demo.local.cluster import ClusterError, Kind, LocalCluster, Node
from demo.local.processes import signal_process
from demo.local.run_directory import RunDirectory
from demo.traffic.client import get_object
from demo.waiting import WaitedInVainError, ask_until
from rosterd.errors import ProxyError
from rosterd.model.members_only import MembersOnly
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.worker import OBSERVE
from rosterd.proxy.socket import HAProxySocket, observe
from tools.bench.samples import number_of
from tools.soak import census
from tools.soak.health import SERVICE, cluster_problems
from tools.soak.ledger import Ledger
from tools.soak.load import Load

if TYPE_CHECKING:
    import random
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence

    from rosterd.model import Running

WEB_NODES = 6
DISK_SIZE = "256k"
SEEN_WITHIN_S = 60.0
"""Maximum time until a fault has its effect. It allows for a busy machine."""

_UP_WITHIN_S = 120.0
_STAYS_S = 1.0
_POLL_S = 0.1
_ANSWER_S = 5.0
_CHECKER = '#!/bin/sh\nexec haproxy "$@"\n'

Json = dict[str, Any]


class SoakCluster(LocalCluster):
    """A local cluster with a balancer that can be broken in more ways."""

    def node_environment(self, node: Node) -> dict[str, str]:
        """Return the usual environment, with other paths for files of the balancer."""
        environ = super().node_environment(node)
        if node.kind is Kind.WEB:
            return environ
        return environ | {
            # Several nodes are killed at once, which the default of one retry does not cover.
            "ROSTERD_PROXY__RETRIES": "30",
            "NODE_STATE": str(node.directory / "disk"),
            "ROSTERD_PROXY__CONFIG_FILE": str(node.directory / "disk" / "haproxy.cfg"),
            "ROSTERD_PROXY__STATE_DIR": str(node.directory / "state"),
            "ROSTERD_PROXY__BINARY": str(node.directory / "checker"),
            "ROSTERD_PROXY__VALIDATE_TIMEOUT_S": "3",
        }


class Place:
    """The running cluster, with the operations that faults need."""

    def __init__(self, cluster: SoakCluster) -> None:
        self.cluster = cluster
        self.balancer = cluster.register(Kind.BALANCER, "balancer")
        self.webs = [cluster.register(Kind.WEB) for _ in range(WEB_NODES)]
        self.disk = self.balancer.directory / "disk"
        self.state = self.balancer.directory / "state"
        self.checker = self.balancer.directory / "checker"
        self.config = self.disk / "haproxy.cfg"
        self.ledger = Ledger(self.now())
        self.first_file = ""
        self.structure = ""
        """The structure that HAProxy runs while the cluster is healthy. Each fault restores the original template."""
        self.load: Load | None = None
        self.left_over: list[str] = []
        self._files = RunDirectory(cluster.directory)
        self._socket = HAProxySocket(self.balancer.runtime_socket, 2.0)
        self._taken: set[str] = set()

    # --- life ---------------------------------------------------------------------------------------------------

    @classmethod
    @asynccontextmanager
    async def open(cls, directory: Path, longest_s: float) -> AsyncIterator[Place]:
        """Start the cluster and the load, which ends after `longest_s` at the latest.

        Remaining processes are killed at the end.

        Raises:
            ClusterError: the cluster cannot run on this machine.
            WaitedInVainError: the cluster did not become healthy.
        """
        cluster = SoakCluster.create(directory, first_network=os.getpid() * 37 % 200 + 50)
        cluster.require_programs()
        place = cls(cluster)
        async with AsyncExitStack() as stack:
            stack.callback(place.unmount)
            stack.callback(cluster.kill_all)
            place.mount()
            place.state.mkdir()
            place.write_checker(_CHECKER)
            for node in (*place.webs, place.balancer):
                cluster.start(node)
            await place.until_healthy(None, _UP_WITHIN_S)
            await place.until(place.note_structure, "HAProxy to run a text with a structure")
            place.first_file = place.config.read_text(encoding="utf-8")
            target = place.balancer.address, cluster.ports.http
            place.ledger.begin = place.now()
            async with Load(target, longest_s, place.ledger.take) as load:
                place.load = load
                yield place
            await place.stop()

    async def stop(self) -> None:
        """Stop every node in order, and record the remaining processes."""
        try:
            await self.cluster.down()
        except ClusterError as error:
            self.left_over.append(str(error))
        self.left_over += [f"{process.program} ({process.pid}) of {process.run}" for process in self.processes()]

    def mount(self) -> None:
        """Provide a separate disk for the balancer's configuration, or else a plain directory."""
        self.disk.mkdir()
        if can_mount():
            mount_disk(self.disk)

    def unmount(self) -> None:
        """Unmount the disk. A process that is being killed may still have a file open, so the unmount is lazy."""
        if self.disk.is_mount():
            run_mount("umount", "-l", str(self.disk))

    def write_checker(self, script: str = _CHECKER) -> None:
        """Replace the program with which rosterd checks its texts. The default is the right program."""
        beside = self.checker.with_name("checker~")
        beside.write_text(script, encoding="utf-8")
        beside.chmod(0o755)
        beside.replace(self.checker)

    def write_template(self, text: str) -> None:
        """Replace the template by a rename, as most editors do."""
        beside = self.balancer.template.with_name("template~")
        beside.write_text(text, encoding="utf-8")
        beside.replace(self.balancer.template)

    @staticmethod
    def now() -> float:
        """Return the time of the monotonic clock, which all processes share."""
        return asyncio.get_running_loop().time()

    # --- selection of nodes ---------------------------------------------------------------------------------------

    def take(self, rng: random.Random, number: int) -> list[Node]:
        """Choose this number of web nodes that no other fault of the turn uses."""
        free = [node for node in self.webs if node.name not in self._taken]
        chosen = rng.sample(free, number)
        self._taken.update(node.name for node in chosen)
        return chosen

    def release(self) -> None:
        """End the turn: every web node may be chosen again."""
        self._taken.clear()

    # --- state of the cluster -------------------------------------------------------------------------------------

    def processes(self) -> tuple[census.Process, ...]:
        """Return every process of the cluster."""
        return census.processes_below(self.cluster.directory)

    def pids(self, program: str, node: Node | None = None) -> list[int]:
        """Return the pids of a program on a node, by default on the balancer."""
        run = str((node or self.balancer).directory)
        return census.pids_of([process for process in self.processes() if process.run == run], program)

    async def pids_to_signal(
        self, *programs: str, node: Node | None = None, within: float = SEEN_WITHIN_S
    ) -> list[int]:
        """Return the pids of programs on a node, by default on the balancer, as soon as each of them runs.

        Raises:
            WaitedInVainError: a program did not start in time. A signal without a receiver would have no effect.
        """
        found: dict[str, list[int]] = {}

        async def all_run() -> bool:
            found.update({program: self.pids(program, node) for program in programs})
            return all(found.values())

        await self.until(all_run, f"{' and '.join(programs)} to run", within)
        return [pid for pids in found.values() for pid in pids]

    async def status(self) -> Json:
        """Return the daemon's status, or an empty one if it does not answer."""
        return await self._get("/v1/status")

    async def members(self) -> Json:
        """Return the daemon's member table, or an empty one if it does not answer."""
        return await self._get("/v1/members")

    async def running(self) -> Running | None:
        """Return the state of HAProxy without the server behind which requests wait; None if it does not answer."""
        try:
            return MembersOnly().of(await observe(self._socket, OBSERVE), [(SERVICE, WAIT_SERVER)])
        except ProxyError:
            return None

    async def note_structure(self) -> bool:
        """Record the structure that HAProxy runs. Return False if it does not answer or has none."""
        running = await self.running()
        self.structure = running.structure if running else ""
        return bool(self.structure)

    async def send_to_haproxy(self, line: str) -> str:
        """Send a command to HAProxy's runtime API, as an operator would.

        Raises:
            ProxyError: HAProxy does not answer.
        """
        return await self._socket.ask(line)

    async def _get(self, path: str) -> Json:
        return await get_object(self.balancer.address, self.cluster.ports.admin, path, _ANSWER_S)

    # --- commands -------------------------------------------------------------------------------------------------

    def signal(self, pids: Iterable[int], number: signal.Signals) -> None:
        """Send a signal to processes of the cluster."""
        for pid in pids:
            signal_process(pid, number)

    async def supervisorctl(self, *arguments: str, node: Node | None = None) -> None:
        """Run `supervisorctl` for a node, by default for the balancer. Its result is ignored."""
        await self.cluster.supervisorctl(node or self.balancer, *arguments)

    async def set_tags(self, node: Node, tags: dict[str, str]) -> None:
        """Set tags of a web node. A node that has just started has no agent yet, so failures are retried."""
        for _ in range(5):
            with suppress(ClusterError):
                await self.cluster.set_tags(node, tags)
                return
            await asyncio.sleep(1.0)
        await self.cluster.set_tags(node, tags)

    def secret(self, name: str) -> Path:
        """Return the file of one of the cluster's keys."""
        return self._files.secret(name)

    # --- waiting ------------------------------------------------------------------------------------------------

    async def until(self, condition: Callable[[], Awaitable[object]], what: str, within: float = SEEN_WITHIN_S) -> None:
        """Wait until a condition holds.

        Raises:
            WaitedInVainError: the condition did not hold in time.
        """
        await ask_until(condition, within, what, _POLL_S)

    async def cluster_problems(self, since: float | None) -> list[str]:
        """Return the current problems.

        With `since`, each web node must have answered a request sent after that time.
        """
        status, members, running = await asyncio.gather(self.status(), self.members(), self.running())
        addresses = [node.address for node in self.webs]
        latest = self.ledger.latest
        silent = [] if since is None else [address for address in addresses if latest(number_of(address)) < since]
        return cluster_problems(status, members, running, addresses, silent)

    async def until_healthy(
        self,
        since: float | None,
        within: float,
        conditions: Sequence[Callable[[], Awaitable[str]]] = (),
    ) -> float:
        """Wait until there has been no problem for a second, and return the start of that second.

        Each condition returns a problem or an empty text.

        Raises:
            WaitedInVainError: the text has the last problems.
        """
        give_up_at = self.now() + within
        healthy_at = None
        while True:
            looked_at = self.now()
            problems = [text for condition in conditions if (text := await condition())]
            problems += await self.cluster_problems(since)
            healthy_at = None if problems else healthy_at or looked_at
            if healthy_at is not None and looked_at - healthy_at >= _STAYS_S:
                return healthy_at
            if self.now() > give_up_at:
                raise WaitedInVainError(f"not well after {within:g} s: {'; '.join(problems) or 'not for long enough'}")
            await asyncio.sleep(_POLL_S)


@cache
def can_mount() -> bool:
    """Return True if this process may mount a disk. Root may not do so in some containers, so a mount is tried."""
    if os.geteuid() != 0:
        return False
    with TemporaryDirectory() as folder:
        try:
            mount_disk(Path(folder))
        except OSError, subprocess.SubprocessError:
            return False
        run_mount("umount", folder)
    return True


def mount_disk(folder: Path) -> None:
    """Mount a small empty disk."""
    run_mount("mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "tmpfs", str(folder))


def run_mount(*command: str) -> None:
    """Run mount or umount."""
    subprocess.run(command, check=True, timeout=20)
