"""HAProxy's old workers: since when each is old, and the end of requests whose service allows them no more time.

HAProxy ends a whole worker (`hard-stop-after`), not the requests of one service. The time counts from when the daemon
first sees the worker as an old one; HAProxy's own limit holds without the daemon.

A worker becomes old when another one takes its place. So the master is asked only then, and until the last one has
ended.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress

import structlog

from rosterd.errors import ProxyError
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import SHOW_SESSIONS, by_master, sessions_in
from rosterd.proxy.runtime_api.stats import SHOW_SERVICES, figures_in
from rosterd.system.event_loop import pause
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

LOOK_EVERY_S = 2.0

MAX_COMMANDS = 50
"""Maximum number of commands in one line to HAProxy."""


class OldWorkers:
    """Watches HAProxy's old workers.

    `stops` returns the seconds after which the requests of a service end, for each service that has less time than its
    worker. `worker` returns the process id of HAProxy's worker, None while that is not known. `clock` is monotonic
    seconds.
    """

    def __init__(
        self,
        master: Master,
        stops: Callable[[], Mapping[str, float]],
        worker: Callable[[], int | None],
        metrics: Metrics,
        clock: Callable[[], float],
    ) -> None:
        """Start without a known worker."""
        self.since: Mapping[int, float] = {}
        """When each old worker was first seen as one, by its process id."""
        self._master = master
        self._stops = stops
        self._worker = worker
        self._alone: int | None = None
        """The worker beside which there was no old one."""
        self._metrics = metrics
        self._clock = clock

    async def run(self) -> None:
        """Look at the workers until cancelled."""
        while True:
            await self.look_if_needed()
            await pause(LOOK_EVERY_S)

    async def look_if_needed(self) -> None:
        """Look at the workers unless the present one is known to be alone."""
        worker = self._worker()
        if worker is not None and worker == self._alone:
            return
        with suppress(ProxyError):
            await self.look()
            self._alone = None if self.since else worker

    async def look(self) -> None:
        """Note which workers are old, and close the sessions whose time is over. Raises `ProxyError`."""
        workers = (await self._master.processes()).old_workers
        now, stops = self._clock(), self._stops()
        self.since = {worker.pid: self.since.get(worker.pid, now) for worker in workers}
        for pid, since in self.since.items():
            if over := {service for service, stop_s in stops.items() if now >= since + stop_s}:
                with suppress(ProxyError):  # one that hangs keeps no other from its end
                    await self._close(pid, over)

    async def _close(self, pid: int, services: set[str]) -> None:
        answer = await self._master.socket.ask(by_master(SHOW_SERVICES, pid))
        if not any(figures.sessions for (service, _), figures in figures_in(answer) if service in services):
            return  # the answer to the next question may have thousands of sessions of other services
        found = sessions_in(await self._master.socket.ask(by_master(SHOW_SESSIONS, pid)))
        closed = [session for session in found if session.service in services]
        counted: Counter[str] = Counter()
        try:
            for first in range(0, len(closed), MAX_COMMANDS):
                some = closed[first : first + MAX_COMMANDS]
                commands = ";".join(f"shutdown session {session.id}" for session in some)
                await self._master.socket.ask(by_master(commands, pid))
                counted.update(session.service for session in some)
        finally:  # the next look closes those that are left
            self._metrics.cut(counted.total())
            for service, sessions in counted.items():
                log.warning("old_worker.sessions_cut", pid=pid, service=service, sessions=sessions)
