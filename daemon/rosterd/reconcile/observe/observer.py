"""Polls HAProxy, and records what it runs."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path

import structlog

from rosterd.config.rollout import LOOK_EVERY_S, EditRollout
from rosterd.errors import ProxyError
from rosterd.model import (
    Action,
    AddServer,
    Running,
    RunningServer,
    ServerKey,
)
from rosterd.model.layered import changed_keys
from rosterd.model.running import CheckFailure
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.stats import (
    MAX_STAT_QUERIES,
    SHOW_BACKEND_STAT,
    counters_in,
    status_question,
    statuses_in,
)
from rosterd.proxy.runtime_api.worker import observation_of
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.reconcile.journal.journal import Journal
from rosterd.reconcile.manual.states import ManualStates
from rosterd.reconcile.observe.overload import Overload
from rosterd.reconcile.observe.poll_schedule import PollSchedule
from rosterd.reconcile.observe.silence import Silence
from rosterd.reconcile.observe.yielding_read import YieldingRead
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.system.event_loop import LongSteps

log = structlog.get_logger(__name__)

SETTLE_WITHIN_S = 1.0
SETTLE_STEP_S = 0.005
"""How long the old worker may still respond on the runtime socket after a reload, and how often to try again."""

STOPPING = "; HAProxy is being stopped, and ends with the last request that runs"


@dataclass(frozen=True, slots=True)
class Poll:
    """What a poll has found. `running` is None if the worker does not respond, or the poll was put off."""

    running: Running | None = None
    relayed: Running | None = None
    """What HAProxy runs according to its master, while the runtime socket is gone and takes no commands."""
    is_back: bool = False
    """Whether it has ended an absence that was longer than a reload takes."""
    has_exited: bool = False
    """Whether HAProxy, including its master, has exited since it last responded."""


class Observer:
    """The only writer of `HAProxyState`. After an error, what runs is unknown until the next poll.

    `leaving` returns the servers that are on their way out.
    """

    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        haproxy: HAProxyState,
        membership: Membership,
        manual: ManualStates,
        rollout: EditRollout,
        leaving: Callable[[], Collection[ServerKey]],
        schedule: PollSchedule,
        overload: Overload,
        runtime: HAProxySocket,
        yielding: YieldingRead,
        master: Master,
        journal: Journal,
        steps: LongSteps,
        clock: Callable[[], float],
    ) -> None:
        self.polled_at = clock()
        """When the request for the newest observation was sent."""
        self.silence = Silence()
        self.relayed: Running | None = None
        """As in the last `Poll`."""
        self.check_statuses: Mapping[ServerKey, str] = {}
        """The HTTP status that failed the last check of a server."""
        self._failing: dict[ServerKey, int] = {}
        """The ids of the servers whose check fails with a status."""
        self._has_responded = False
        """Whether HAProxy has responded since it last exited, so that each exit counts once."""
        self._has_logged_waiting = False
        self._haproxy = haproxy
        self._membership = membership
        self._manual = manual
        self._rollout = rollout
        self._leaving = leaving
        self._schedule = schedule
        self._overload = overload
        self._runtime = runtime
        self._yielding = yielding
        self._master = master
        self._journal = journal
        self._steps = steps
        self._clock = clock

    @property
    def query(self) -> str:
        """The commands of a full poll. Session counts cost extra, so they are read only for servers that leave."""
        backends = self._haproxy.running.backends if self._haproxy.running else {}
        leaving = ((service, backends.get(service, {}).get(name)) for service, name in self._leaving())
        ids = [(service, server.id) for service, server in leaving if server is not None]
        query = observation_of(ids)
        return f"{query};{SHOW_BACKEND_STAT}" if ids and self._schedule.awaits_queue else query

    async def routine_poll(self) -> Poll:
        """Poll, log the manual states that have begun or ended, and schedule the next poll as the settings ask."""
        interval_s = self._rollout.newest.settings.proxy.observe_interval_s
        if self._rollout.probation is not None:  # the last edit may yet crash HAProxy
            interval_s = min(interval_s, LOOK_EVERY_S)
        gives_way = self._schedule.may_give_way(self._haproxy.running, self._clock())
        with self._manual.logging_changes():
            return await self.poll(interval_s, gives_way=gives_way)

    async def poll(self, interval_s: float, *, gives_way: bool = False) -> Poll:
        """Poll, and schedule the next poll after this interval."""
        began_at = self._clock()
        some = self._schedule.servers(self._haproxy.running, began_at)
        try:
            if gives_way:
                running = await self._yielding.observe(self.query)
            else:
                running = await observe(self._runtime, self.query, some)
        except ProxyError as error:
            poll = await self._ask_master(error)
        else:
            if running is None:
                self._schedule.put_off(self._clock())
                return Poll()
            poll = await self.record(running, began_at)
        now = self._clock()
        self._schedule.record_poll(self._haproxy.running, some, took_s=now - began_at, interval_s=interval_s, now=now)
        return poll

    async def record_commands(self, done: Sequence[Action], before: Running, after: Running, sent_at: float) -> None:
        """Record the observation that has ended a batch of commands."""
        passed = ((each.service, each.name) for each in done if isinstance(each, AddServer) and each.has_passed)
        self._haproxy.add_passed(passed, before.pid)
        with self._manual.logging_changes():
            await self.record(after, sent_at)
            self._manual.on_commands(done, before, after)

    async def record_old_worker(self, backends: Mapping[str, Mapping[str, RunningServer]], members: int) -> None:
        """Record a worker's servers from just before its reload: an operator may have changed one since the poll."""

        def record() -> None:
            if taken_out := self._haproxy.update_from_old_worker(backends, self._membership.template_servers):
                self._manual.on_old_worker(taken_out)

        with self._manual.logging_changes():
            await self._steps.run(record, members)

    async def wait_for_worker(self, pid: int, patience_s: float) -> None:
        """Poll until the new worker responds: for a moment the old one may still hold the runtime socket."""
        give_up_at = self._clock() + max(SETTLE_WITHIN_S, patience_s)
        with self._manual.logging_changes():
            while self._clock() < give_up_at:
                self.forget()  # or the change of workers would be logged as a restart
                running = (await self.poll(SETTLE_STEP_S)).running
                if running is not None and running.pid == pid:
                    return
                await asyncio.sleep(SETTLE_STEP_S)
            self.forget()

    async def record(self, running: Running, sent_at: float) -> Poll:
        """Record an observation, and read what messages need to know about its failing servers."""
        now = self._clock()
        before = self._haproxy.running
        is_back = self._log_presence(running, now)
        self.polled_at = sent_at
        self.silence = Silence()
        self.relayed = None
        self._has_responded = True
        changed = _changed_servers(before, running)
        self._steps.note(len(changed))
        await self._steps.run(partial(self._update_state, running, now))
        await self._read_check_statuses(running, changed)
        await self._look_for_overload(running, changed, now)
        return Poll(self._haproxy.running, is_back=is_back)

    def forget(self) -> None:
        """Make what HAProxy runs unknown until the next poll."""
        self._haproxy.forget()

    def close(self) -> None:
        self._yielding.close()

    def set_parked(self, parked: Mapping[str, Mapping[str, None]]) -> None:
        """Name the servers of each service whose weight 0 means standby, not a drain."""
        self._haproxy.set_parked(parked)

    def _update_state(self, running: Running, now: float) -> None:
        members = self._membership
        if taken_out := self._haproxy.update(running, now, members.template_servers, members.own_weights):
            self._manual.on_observation(taken_out)

    def _log_presence(self, running: Running, now: float) -> bool:
        """Log that HAProxy responds again, or has restarted. Return whether it was away for longer than a reload."""
        reachability = self._haproxy.reachability
        before = self._haproxy.running
        if reachability.error:
            after_s = round(now - reachability.since, 3)
            self._journal.begin("poll")
            log.info("proxy.reached", pid=running.pid, version=running.version, after_s=after_s)
            return after_s > SETTLE_WITHIN_S
        if before is not None and before.pid != running.pid:
            self._journal.begin("poll")
            log.warning("proxy.restarted", pid=running.pid, was=before.pid)
        return False

    async def _ask_master(self, error: ProxyError) -> Poll:
        """Ask the master about a worker that does not respond."""
        now = self._clock()
        self._log_absence(error, now)
        is_socket_gone = _is_gone(self._runtime.path) or isinstance(error.__cause__, ConnectionRefusedError)

        relayed = None
        if is_socket_gone:
            with suppress(ProxyError):
                relayed = await self._master.observe()
        self.relayed = relayed
        if relayed is None:
            self._haproxy.forget()
        else:
            self._manual.on_observation(self._haproxy.update_from_master(relayed, self._membership.template_servers))

        processes = None
        with suppress(ProxyError):
            processes = await self._master.processes()
        has_exited = self._has_responded and is_socket_gone and processes is None
        if has_exited:
            self._has_responded = False
        # A worker that is being stopped listens nowhere. Replacing it would undo the stop.
        self.silence = self.silence.after(None if self._is_stopping else processes, now, is_gone=is_socket_gone)
        return Poll(relayed=relayed, has_exited=has_exited)

    def _log_absence(self, error: ProxyError, now: float) -> None:
        reachability = self._haproxy.reachability
        is_news = reachability.record_failure(now, f"{error}{STOPPING if self._is_stopping else ''}")
        if reachability.may_still_start(now):
            if not self._has_logged_waiting:
                log.info("proxy.waiting", error=str(error))
            self._has_logged_waiting = True
        elif is_news or self._has_logged_waiting:
            self._has_logged_waiting = False
            self._journal.begin("poll")
            log.warning(
                "proxy.lost",
                error=str(error),
                effect="the configuration file stays up to date, so that HAProxy can start from it",
            )

    @property
    def _is_stopping(self) -> bool:
        return self.relayed is not None and self.relayed.stopping

    async def _read_check_statuses(self, running: Running, changed: Iterable[ServerKey]) -> None:
        """Read the HTTP statuses that fail checks. Only messages use them, so an error here is ignored."""
        servers = ((key, running.backends.get(key[0], {}).get(key[1])) for key in (*self._failing, *changed))
        self._failing = {key: each.id for key, each in servers if each and each.check_failure is CheckFailure.STATUS}
        if not self._failing:
            self.check_statuses = {}
            return
        with suppress(ProxyError):
            query = status_question(islice(self._failing.values(), MAX_STAT_QUERIES))
            known = {**self.check_statuses, **statuses_in(await self._runtime.ask(query))}
            self.check_statuses = {key: status for key, status in known.items() if key in self._failing}

    async def _look_for_overload(self, running: Running, changed: Iterable[ServerKey], now: float) -> None:
        """Read the counters of the servers that time out. Only messages use them, so an error here is ignored."""
        if ids := self._overload.record_poll(running, changed, now):
            with suppress(ProxyError):
                response = await self._runtime.ask(status_question(ids[:MAX_STAT_QUERIES]))
                self._overload.record_counters(dict(counters_in(response)), now)


def _changed_servers(before: Running | None, after: Running) -> list[ServerKey]:
    old = before.backends if before else {}
    new = after.backends
    services = filter(changed_keys(old, new).__contains__, new)
    return [(service, name) for service in services for name in changed_keys(old.get(service, {}), new[service])]


def _is_gone(path: Path) -> bool:
    """A file that the daemon may not stat counts as present."""
    try:
        return not path.exists()
    except OSError:
        return False
