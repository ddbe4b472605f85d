"""The observe stage: the Serf agent's replies are pushed to `AgentListener`, and `Observer` polls HAProxy."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from math import ceil
from pathlib import Path

import structlog

from rosterd.config.revision import ConfigRevision
from rosterd.errors import ProxyError, SerfError
from rosterd.model import (
    Action,
    Address,
    AddServer,
    AdminState,
    Running,
    RunningServer,
    ServerKey,
    SetState,
    SetWeight,
    Snapshot,
    Wait,
)
from rosterd.model.layered import changed_keys
from rosterd.model.running import CheckFailure
from rosterd.policy import ServersByBackend
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.stats import (
    MAX_STAT_QUERIES,
    SHOW_BACKEND_STAT,
    counters_in,
    status_question,
    statuses_in,
)
from rosterd.proxy.runtime_api.worker import MAX_ASKED, PartialQuery, observation_of
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.reconcile.journal import Journal
from rosterd.reconcile.manual_notes import lasting_states
from rosterd.reconcile.overload import Overload
from rosterd.reconcile.planning.diff import QUEUE
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.planning.transitions import Transitions
from rosterd.reconcile.state import AgentState, HAProxyState, Membership, Silence
from rosterd.system.event_loop import LongSteps, next_time
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import Word

log = structlog.get_logger(__name__)

ABSENT_POLL_S = 0.25

EFFECT_POLL_S = 0.003
"""Delay of the first poll after an action. Later ones back off, up to `MAX_EFFECT_POLL_S`."""
FIRST_CHECK_POLL_S = 0.01
"""The same if only first checks are awaited, after which HAProxy needs no further command."""
MAX_EFFECT_POLL_S = 0.25
EFFECT_POLL_GROWTH = 1.5

MIN_PAUSE_FACTOR = 2.0
"""The pause between two polls is at least this many times the duration of the last one of its kind."""

MAX_IDLE_SHARE = 0.01
MAX_FULL_POLL_S = 5.0
"""Routine full polls take at most this share of the time, but come at least this often."""

MIN_SERVERS = 200
"""Below this number a full poll takes a millisecond, so partial ones are not worth it."""

SETTLE_WITHIN_S = 1.0
SETTLE_STEP_S = 0.005
"""How long the old worker may still respond on the runtime socket after a reload, and how often to try again."""

STOPPING = "; HAProxy is being stopped, and ends with the last request that runs"


class AgentListener:
    """Stores what the Serf agent and the kernel report, and wakes the loop. The only writer of `AgentState`."""

    def __init__(
        self, agent: AgentState, metrics: Metrics, wake: Callable[[Word], object], clock: Callable[[], float]
    ) -> None:
        self._agent = agent
        self._metrics = metrics
        self._wake = wake
        self._clock = clock

    def snapshot_read(self, snapshot: Snapshot) -> None:
        if snapshot != self._agent.snapshot:
            self._agent.snapshot = snapshot
            self._wake("agent")

    def agent_reached(self) -> None:
        now = self._clock()
        log.info("agent.reached", after_s=round(now - self._agent.reachability.since, 3))
        self._agent.reachability.answers(now)
        self._metrics.agent_reached()
        self._wake("agent")

    def agent_joins(self) -> None:
        self._agent.joins = True

    def agent_lost(self, error: SerfError) -> None:
        now, reachability = self._clock(), self._agent.reachability
        if not reachability.fails(now, str(error)):
            return
        if reachability.may_still_start(now):
            log.info("agent.waiting", error=str(error))
        else:
            log.warning("agent.lost", error=str(error), effect="the last known members keep serving")

    def addresses_read(self, addresses: frozenset[Address]) -> None:
        """Take this machine's addresses: a member at one of them may claim a port that the balancer listens on."""
        # All members are decided again after a change. Each container adds a link-local address, which no server has.
        usable = frozenset(each for each in addresses if not each.is_link_local)
        if usable != self._agent.machine:
            self._agent.machine = usable
            self._wake("machine")


class PollSchedule:
    """When HAProxy is polled next, and for which servers.

    All servers are polled at the configured interval. While the effect of an action is awaited, polls come quickly and
    then back off; in a large cluster these cover only the servers concerned.
    """

    def __init__(self, now: float, min_servers: int = MIN_SERVERS) -> None:
        self.due_at = now
        self._full_due_at = now
        self._min_servers = min_servers
        self._effect_s = EFFECT_POLL_S
        self._full_took_s = 0.0
        self._partial_took_s = 0.0
        self._is_partial = False
        self._awaited: tuple[ServerKey, ...] = ()
        self.awaits_queue = False
        """Whether a step waits for a backend's queue, which only a full poll can read."""

    def servers(self, running: Running | None, now: float) -> PartialQuery | None:
        """Return the query for the awaited servers; None for a full poll."""
        return None if now >= self._full_due_at else self._partial_query(running)

    def servers_after(
        self, running: Running | None, actions: Sequence[Action], waits: Sequence[Wait]
    ) -> PartialQuery | None:
        """Await `waits` from now on, and return the query that reads back `actions`; None for a full poll."""
        self._awaited = tuple((wait.service, wait.name) for wait in waits)
        self.awaits_queue = any(wait.what == QUEUE for wait in waits)
        query = self._partial_query(running, actions)
        self._is_partial = query is not None
        return query

    def note(
        self, running: Running | None, some: PartialQuery | None, *, took_s: float, interval_s: float, now: float
    ) -> None:
        """Note a poll of all or `some` servers, and schedule the next routine one."""
        if some is None:
            self._full_took_s = took_s
        else:
            self._partial_took_s = took_s
        if running is None:
            self._full_due_at = now + min(interval_s, ABSENT_POLL_S)
        elif some is None:
            affordable_s = min(ceil(took_s / MAX_IDLE_SHARE), MAX_FULL_POLL_S)
            self._full_due_at = next_time(now, max(interval_s, affordable_s))
        self.due_at = self._full_due_at

    def request(self, now: float) -> None:
        """Poll soon for an awaited effect; each call waits longer."""
        took_s = self._partial_took_s if self._is_partial else self._full_took_s
        self.due_at = min(self.due_at, now + max(self._effect_s, _pause_s(took_s, MIN_PAUSE_FACTOR)))
        self._effect_s = min(MAX_EFFECT_POLL_S, self._effect_s * EFFECT_POLL_GROWTH)

    def request_for_checks(self, now: float) -> None:
        """Poll when the first checks that were just enabled should have finished."""
        self._effect_s = FIRST_CHECK_POLL_S
        self.request(now)

    def expect_effect(self) -> None:
        """Reset the back-off of `request`."""
        self._effect_s = EFFECT_POLL_S

    def request_now(self, now: float) -> None:
        """Poll all servers at once."""
        self.due_at = self._full_due_at = now

    def request_within(self, seconds: float, now: float) -> None:
        """Poll all servers within this time, or later if a poll takes long."""
        self._request_full(now + max(seconds, _pause_s(self._full_took_s, MIN_PAUSE_FACTOR)))

    def request_in_quiet(self, seconds: float, running: Running | None, now: float) -> None:
        """Poll all servers within this time, as far as `MAX_IDLE_SHARE` allows.

        Few servers are exempt: if their poll takes long, the machine is busy, and the poll matters all the more.
        """
        is_cheap = running is None or self._has_few_servers(running)
        self._request_full(now + max(seconds, 0.0 if is_cheap else _pause_s(self._full_took_s, 1 / MAX_IDLE_SHARE)))

    def _partial_query(self, running: Running | None, actions: Sequence[Action] = ()) -> PartialQuery | None:
        if running is None or self._has_few_servers(running) or len(actions) > MAX_ASKED or self.awaits_queue:
            return None
        return PartialQuery.of(running, self._awaited, actions)

    def _has_few_servers(self, running: Running) -> bool:
        return sum(map(len, running.backends.values())) < self._min_servers

    def _request_full(self, at: float) -> None:
        self.due_at = self._full_due_at = min(self.due_at, at)


class Observer:
    """Polls HAProxy. The only writer of `HAProxyState`: after an error, what runs is unknown until the next poll."""

    def __init__(  # noqa: PLR0913  three states, two sockets, and the loop's services
        self,
        *,
        haproxy: HAProxyState,
        membership: Membership,
        transitions: Transitions,
        schedule: PollSchedule,
        runtime: HAProxySocket,
        master: Master,
        journal: Journal,
        steps: LongSteps,
        clock: Callable[[], float],
    ) -> None:
        self.polled_at = clock()
        """When the request for the newest observation was sent."""
        self.silence = Silence()
        self.relayed: Running | None = None
        """What HAProxy runs according to its master, while the runtime socket is gone and takes no commands."""
        self.was_away = False
        """Whether the last poll ended an absence that was longer than a reload takes."""
        self.has_exited = False
        """Whether the last poll found that HAProxy, including its master, has exited since it last responded."""
        self.check_statuses: Mapping[ServerKey, str] = {}
        """The HTTP status that failed the last check of a server."""
        self.overload = Overload()
        self._failing: dict[ServerKey, int] = {}
        self._has_responded = False
        self._is_awaited = False
        self._haproxy = haproxy
        self._membership = membership
        self._transitions = transitions
        self._schedule = schedule
        self._runtime = runtime
        self._master = master
        self._journal = journal
        self._steps = steps
        self._clock = clock

    @property
    def query(self) -> str:
        """The commands of a full poll. Session counts cost extra, so they are read only for servers that leave."""
        backends = self._haproxy.running.backends if self._haproxy.running else {}
        leaving = ((service, backends.get(service, {}).get(name)) for service, name in self._transitions.departed)
        ids = [(service, server.id) for service, server in leaving if server is not None]
        query = observation_of(ids)
        return f"{query};{SHOW_BACKEND_STAT}" if ids and self._schedule.awaits_queue else query

    async def poll(self, interval_s: float) -> Running | None:
        """Return what HAProxy runs, or None if it does not respond, and schedule the next poll."""
        began_at = self._clock()
        self.was_away = self.has_exited = False
        some = self._schedule.servers(self._haproxy.running, began_at)
        try:
            running = await observe(self._runtime, self.query, some)
        except ProxyError as error:
            await self._miss(error)
        else:
            await self.see(running, began_at)
        now = self._clock()
        self._schedule.note(self._haproxy.running, some, took_s=now - began_at, interval_s=interval_s, now=now)
        return self._haproxy.running

    async def wait_for_worker(self, pid: int, patience_s: float) -> None:
        """Poll until the new worker responds: for a moment the old one may still hold the runtime socket."""
        give_up_at = self._clock() + max(SETTLE_WITHIN_S, patience_s)
        while self._clock() < give_up_at:
            self.forget()  # or the change of workers would be logged as a restart
            running = await self.poll(SETTLE_STEP_S)
            if running is not None and running.pid == pid:
                return
            await asyncio.sleep(SETTLE_STEP_S)
        self.forget()

    async def see(self, running: Running, sent_at: float) -> None:
        """Take an observation, from a poll or from the end of a batch of commands."""
        now, self.polled_at = self._clock(), sent_at
        haproxy, before = self._haproxy, self._haproxy.running
        if haproxy.reachability.error:
            after_s = round(now - haproxy.reachability.since, 3)
            self._journal.begin("poll")
            log.info("proxy.reached", pid=running.pid, version=running.version, after_s=after_s)
            self.was_away = after_s > SETTLE_WITHIN_S
        elif before is not None and before.pid != running.pid:
            self._journal.begin("poll")
            log.warning("proxy.restarted", pid=running.pid, was=before.pid)
        self.silence = Silence()
        self.relayed = None
        self._has_responded = True
        changed = _changed_servers(before, running)
        self._steps.note(len(changed))
        members = self._membership
        await self._steps.run(partial(haproxy.see, running, now, members.template_servers, members.own_weights))
        await self._read_check_statuses(running, changed)
        await self._look_for_overload(running, changed, now)

    def see_last(self, backends: Mapping[str, Mapping[str, RunningServer]]) -> None:
        """Take a worker's servers from just before its reload: an operator may have changed one since the last poll."""
        self._haproxy.see_last(backends, self._membership.template_servers)

    def forget(self) -> None:
        self._haproxy.forget()

    def note_parked(self, parked: Mapping[str, Mapping[str, None]]) -> None:
        """Note the servers of each service whose weight 0 means standby, not a drain."""
        self._haproxy.note_parked(parked)

    def note_actions(self, done: Iterable[Action], pid: int) -> None:
        """Note which servers these actions have added to worker `pid` after the daemon's own check."""
        passed = ((each.service, each.name) for each in done if isinstance(each, AddServer) and each.has_passed)
        self._haproxy.note_passed(passed, pid)

    def note_desired(self, outcome: Outcome) -> None:
        """Update the notes, and drop the overrides that a new worker should not get back: those of undesired servers.

        In reload mode that is all of them, and no drain has a note, since a configuration file cannot express one.
        """
        manual, settings = self._haproxy.manual, outcome.revision.settings
        manual.notes.follow(lasting_states(manual.all, settings), outcome.decision.lines, outcome.table, time.time())
        if self._haproxy.running is not None:
            manual.notes.see_worker(self._haproxy.running.worker, manual.shown)
        if settings.proxy.apply_mode == "reload":
            manual.restore_only(())
        elif self._haproxy.running is not None:
            manual.restore_only(outcome.desired.keys)

    def review_notes(self, revision: ConfigRevision, lines: ServersByBackend) -> None:
        """End the notes that the members, HAProxy or the settings have outdated, and add those of new ports."""
        manual, notes = self._haproxy.manual, self._haproxy.manual.notes
        if self._haproxy.running is not None:
            manual.see_enabled(self._haproxy.running)
        if notes.all:
            notes.end_outdated(self._membership.table, self._haproxy.running)
            notes.follow_ranges(self._membership.table, revision.ports, lines)
        if not revision.settings.policy.stable_addresses:
            notes.end_absent(lines)
        manual.end_unnoted()

    def note_late_overrides(self, done: Sequence[Action], before: Running, after: Running) -> None:
        """Note the maintenance that an operator has set since the last poll, on a server that `done` began to remove.

        With weight 0 it looks like the daemon's own from now on. A script may well stop the agent within a second.
        """
        changed = {(each.service, each.name) for each in done if isinstance(each, SetState)}
        for service, name in ((each.service, each.name) for each in done if isinstance(each, SetWeight)):
            if (service, name) in changed or (service, name) not in self._transitions.departed:
                continue
            old, new = (each.backends.get(service, {}).get(name) for each in (before, after))
            if old and new and (old.state, new.state) == (AdminState.READY, AdminState.MAINT):
                self._haproxy.manual.notes.add((service, name), AdminState.MAINT, self._membership.table)

    async def _miss(self, error: ProxyError) -> None:
        """Ask the master about a worker that does not respond."""
        now, relayed, processes = self._clock(), None, None
        self._log_absence(error, now)
        is_gone = _is_gone(self._runtime.path) or isinstance(error.__cause__, ConnectionRefusedError)
        if is_gone:
            with suppress(ProxyError):
                relayed = await self._master.observe()
        self.relayed = relayed
        if relayed is None:
            self._haproxy.forget()
        else:
            self._haproxy.see_by_master(relayed, self._membership.template_servers)
        with suppress(ProxyError):
            processes = await self._master.processes()
        if self._has_responded and is_gone and processes is None:
            self.has_exited, self._has_responded = True, False
        # A worker that is being stopped listens nowhere. Replacing it would undo the stop.
        self.silence = self.silence.after(None if self._is_stopping else processes, now, is_gone=is_gone)

    def _log_absence(self, error: ProxyError, now: float) -> None:
        reachability = self._haproxy.reachability
        is_news = reachability.fails(now, f"{error}{STOPPING if self._is_stopping else ''}")
        if reachability.may_still_start(now):
            if not self._is_awaited:
                log.info("proxy.waiting", error=str(error))
            self._is_awaited = True
        elif is_news or self._is_awaited:
            self._is_awaited = False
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
        """Only messages use the statuses, so an error here is ignored."""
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
        if ids := self.overload.see(running, changed, now):
            with suppress(ProxyError):
                response = await self._runtime.ask(status_question(ids[:MAX_STAT_QUERIES]))
                self.overload.take(dict(counters_in(response)), now)


def _pause_s(took_s: float, factor: float) -> float:
    """Return a pause in proportion to a poll's duration, bounded because HAProxy may have stalled during it."""
    return min(factor * took_s, MAX_FULL_POLL_S)


def _changed_servers(before: Running | None, after: Running) -> list[ServerKey]:
    old, new = before.backends if before else {}, after.backends
    services = filter(changed_keys(old, new).__contains__, new)
    return [(service, name) for service in services for name in changed_keys(old.get(service, {}), new[service])]


def _is_gone(path: Path) -> bool:
    """A file that the daemon may not stat counts as present."""
    try:
        return not path.exists()
    except OSError:
        return False
