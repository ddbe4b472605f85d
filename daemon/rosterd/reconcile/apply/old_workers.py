"""Tracks HAProxy's old workers, and closes the sessions of services whose time to finish is over.

HAProxy's `hard-stop-after` ends a whole worker, and holds without the daemon. A service's shorter limit counts from
when the daemon first sees the worker as old. The sessions of a member that has left end as in the current worker, after
`drain_timeout_s`. The master is polled only from a change of workers until the last old one has exited.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.errors import ProxyError
from rosterd.model import Entry, Running, ServerKey, Status, member_of, members_of
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import SHOW_SESSIONS, Session, by_master, sessions_in
from rosterd.proxy.runtime_api.stats import SHOW_SERVICES, figures_in
from rosterd.reconcile.manual.states import ManualStates
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.drain_deadline import DrainDeadline
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.system.event_loop import pause
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

POLL_EVERY_S = 2.0

MAX_COMMANDS = 50
"""Maximum number of commands in one line to HAProxy."""


def gone_members(
    entries: Iterable[Entry], running: Running | None, away: Container[ServerKey] = ()
) -> dict[str, float]:
    """Return since when each member has not been alive, if it has at most `away` servers in the worker."""
    if running is None:
        return {}
    present = set[str]()
    for service, servers in running.backends.items():
        present |= members_of(name for name in servers if (service, name) not in away)
    return {each.name: each.since for each in entries if each.status is not Status.ALIVE and each.name not in present}


def members_past_deadline(
    membership: Membership,
    haproxy: HAProxyState,
    decisions: Decisions,
    manual: ManualStates,
    rollout: EditRollout,
    clock: Callable[[], float],
) -> frozenset[str]:
    """Return the members whose time to finish their requests is over."""
    deadline = DrainDeadline.of(rollout.last_good_or_candidate)
    gone = gone_members(membership.table.entries.values(), haproxy.running, manual.away)
    # A failed member serves during its hold, so its time begins only when that ends.
    began = {name: max(since, decisions.dropped_at.get(name, since)) for name, since in gone.items()}
    now = clock()
    return frozenset(name for name, since in began.items() if deadline.has_passed(since, now))


class OldWorkers:
    """Polls the master for old workers, and closes their sessions.

    `stops` returns the limit in seconds of each service that has less time than its worker.
    `worker` returns the process id of the current worker.
    `gone` returns the members whose time to finish their requests is over.
    """

    def __init__(
        self,
        master: Master,
        stops: Callable[[], Mapping[str, float]],
        worker: Callable[[], int | None],
        metrics: Metrics,
        clock: Callable[[], float],
        gone: Callable[[], frozenset[str]] = frozenset,
    ) -> None:
        self.since: Mapping[int, float] = {}
        """When each old worker was first seen as one, by its process id."""
        self._master = master
        self._stop_limits = stops
        self._current_worker = worker
        self._only_worker: int | None = None
        """The current worker, once no old one is left beside it."""
        self._metrics = metrics
        self._clock = clock
        self._gone_members = gone
        self._cleared: dict[int, frozenset[str]] = {}
        """The members whose sessions were closed in each old worker."""

    async def run(self) -> None:
        while True:
            await self.poll_if_needed()
            await pause(POLL_EVERY_S)

    async def poll_if_needed(self) -> None:
        worker = self._current_worker()
        if worker is not None and worker == self._only_worker:
            return
        with suppress(ProxyError):
            await self.poll()
            self._only_worker = None if self.since else worker

    async def poll(self) -> None:
        """Record which workers are old, and close the sessions whose time is over. Raises `ProxyError`."""
        workers = (await self._master.processes()).old_workers
        now = self._clock()
        stops = self._stop_limits()
        self.since = {worker.pid: self.since.get(worker.pid, now) for worker in workers}
        self._cleared = {pid: self._cleared.get(pid, frozenset()) for pid in self.since}
        gone = self._gone_members() if workers else frozenset()
        for pid, since in self.since.items():
            with suppress(ProxyError):  # a worker that hangs must not hold up the others
                if over := {service for service, stop_s in stops.items() if now >= since + stop_s}:
                    await self._close_services(pid, over)
                if not gone <= self._cleared[pid]:
                    await self._close(pid, lambda session: member_of(session.server) in gone)
                self._cleared[pid] = gone

    async def _close_services(self, pid: int, services: set[str]) -> None:
        response = await self._master.socket.ask(by_master(SHOW_SERVICES, pid))
        # Ask for the counts first: the list of sessions may have thousands of other services.
        if any(figures.sessions for (service, _), figures in figures_in(response) if service in services):
            await self._close(pid, lambda session: session.service in services)

    async def _close(self, pid: int, is_over: Callable[[Session], bool]) -> None:
        response = await self._master.socket.ask(by_master(SHOW_SESSIONS, pid))
        to_close = list(filter(is_over, sessions_in(response)))
        closed: Counter[str] = Counter()
        try:
            for first in range(0, len(to_close), MAX_COMMANDS):
                batch = to_close[first : first + MAX_COMMANDS]
                commands = ";".join(f"shutdown session {session.id}" for session in batch)
                await self._master.socket.ask(by_master(commands, pid))
                closed.update(session.service for session in batch)
        finally:  # the next poll closes those that are left
            self._metrics.cut(closed.total())
            for service, sessions in closed.items():
                log.warning("old_worker.sessions_cut", pid=pid, service=service, sessions=sessions)
