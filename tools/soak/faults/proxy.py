"""HAProxy dies, hangs, loses its socket, starts from an old file, or is changed manually.

Requests fail while no HAProxy listens. That is excused until a new worker answers.
"""

from signal import SIGCONT, SIGKILL, SIGSTOP
from typing import TYPE_CHECKING, ClassVar

from rosterd.errors import ProxyError
from tools.soak.census import AGENT, DAEMON, MASTER, WORKER
from tools.soak.faults.fault import Fault
from tools.soak.health import SERVICE
from tools.soak.schedule import Part

if TYPE_CHECKING:
    from collections.abc import Collection

    from rosterd.model import Running

_PROXY = frozenset({Part.PROXY})
_AWAY = "no HAProxy listens until supervisord has started it again"


def is_back(running: Running | None, before: Collection[int]) -> bool:
    """Return True if HAProxy answers with a new worker. If no worker was known before, the fault has killed none."""
    return running is not None and bool(before) and running.pid not in before


class WorkerKilled(Fault):
    """The worker crashes. Its master exits, and supervisord starts both."""

    name = "haproxy-worker-killed"
    what = "HAProxy's worker gets SIGKILL"
    parts = _PROXY
    excuse = _AWAY
    program: ClassVar[str] = WORKER

    async def inject(self) -> None:
        """Kill the worker, and wait for another one."""
        before = await self.place.pids_to_signal(WORKER)
        begin = self.place.now()
        try:
            await self.end_it()
            await self.until_back(before)
        finally:
            self.excused_since(begin)

    async def end_it(self) -> None:
        """Kill the process."""
        self.place.signal(self.place.pids(self.program)[-1:], SIGKILL)

    async def until_back(self, before: list[int]) -> None:
        """Wait until a new worker answers."""

        async def has_come_back() -> bool:
            running = await self.place.running()
            return is_back(running, before)

        await self.place.until(has_come_back, "a new worker")


class MasterKilled(WorkerKilled):
    """The master crashes, and its worker exits."""

    name = "haproxy-master-killed"
    what = "HAProxy's master gets SIGKILL"
    program = MASTER


class OldFile(WorkerKilled):
    """An operator restores a backup. The file has names of members that no longer exist."""

    name = "haproxy-from-old-file"
    what = "HAProxy is stopped, and started from the file that it had at the beginning of the soak"
    parts = frozenset({Part.PROXY, Part.DISK})

    async def end_it(self) -> None:
        """Stop HAProxy, replace the file, and start HAProxy."""
        try:
            await self.place.supervisorctl("stop", "haproxy")
            self.place.config.write_text(self.place.first_file, encoding="utf-8")
        finally:
            await self.place.supervisorctl("start", "haproxy")


class HAProxyStopped(Fault):
    """All processes of HAProxy hang."""

    name = "haproxy-stopped"
    what = "HAProxy is stopped (SIGSTOP) for 2 to 10 s"
    parts = _PROXY
    excuse = "no request is served while HAProxy is stopped; clients time out after 5 s"
    lasts: ClassVar[tuple[float, float]] = (2.0, 10.0)
    programs: ClassVar[tuple[str, ...]] = (MASTER, WORKER)

    async def inject(self) -> None:
        """Stop the processes."""
        self.pids = await self.place.pids_to_signal(*self.programs)
        self.begin = self.place.now()
        self.place.signal(self.pids, SIGSTOP)

    async def heal(self) -> None:
        """Continue the processes."""
        self.place.signal(self.pids, SIGCONT)
        self.excused_since(self.begin)


class MachinePaused(Fault):
    """The whole machine is paused, as during a migration, for less time than clients wait."""

    name = "machine-paused"
    what = "rosterd, agent and HAProxy are stopped (SIGSTOP) for 1 to 3 s, all at once"
    parts = frozenset(Part)
    lasts: ClassVar[tuple[float, float]] = (1.0, 3.0)

    async def inject(self) -> None:
        """Stop the processes."""
        self.pids = await self.place.pids_to_signal(DAEMON, AGENT, MASTER, WORKER)
        self.place.signal(self.pids, SIGSTOP)

    async def heal(self) -> None:
        """Continue the processes."""
        self.place.signal(self.pids, SIGCONT)


class SocketRemoved(Fault):
    """HAProxy keeps running, but its runtime API cannot be reached."""

    name = "haproxy-socket-removed"
    what = "HAProxy's runtime socket is deleted"
    parts = _PROXY

    async def inject(self) -> None:
        """Delete the socket."""
        self.place.balancer.runtime_socket.unlink()

    async def remaining_effect(self) -> str:
        """Report the missing socket."""
        return "" if self.place.balancer.runtime_socket.exists() else "no runtime socket"


class ChangedByHand(Fault):
    """An operator sends commands to HAProxy's runtime API."""

    name = "haproxy-changed-by-hand"
    what = "a weight is changed, a server taken out (and in again), or one added, manually on HAProxy's runtime socket"
    parts = _PROXY
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = (0.5, 3.0)

    async def inject(self) -> None:
        """Send one of the commands."""
        self.server = await self._name()
        self.choice = self.rng.choice(("weight", "maint", "added"))
        line = {
            "weight": f"set weight {SERVICE}/{self.server} 7",
            "maint": f"set server {SERVICE}/{self.server} state maint",
            "added": f"add server {SERVICE}/by-hand 127.20.255.254:3000 weight 1",
        }[self.choice]
        await self.place.send_to_haproxy(line)

    async def heal(self) -> None:
        """Put the server back into service. The daemon never ends a maintenance that an operator has set."""
        if self.choice == "maint":
            await self.place.send_to_haproxy(f"set server {SERVICE}/{self.server} state ready")

    async def _name(self) -> str:
        running = await self.place.running()
        if running is None:
            raise ProxyError("HAProxy does not answer")
        servers = running.backends.get(SERVICE, {}).values()
        return next(server.name for server in servers if str(server.address) == self.victims[0].address)
