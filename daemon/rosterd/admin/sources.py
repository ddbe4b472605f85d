"""The data behind the admin interface: the daemon's report, and on-demand queries to HAProxy and other balancers.

Queries to HAProxy have their own connection and a short deadline, so a hung HAProxy delays the client by that
deadline and the control loop not at all. The result then has the reason instead of figures. Long responses are
parsed as they arrive, some lines at a time.
"""

import asyncio
import contextlib
import secrets
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import structlog

from rosterd.admin.cache import MAX_HAPROXY_SHARE, MAX_KEPT_S, cached_query
from rosterd.admin.problem_watch import ProblemWatch
from rosterd.admin.traffic import TrafficHistory
from rosterd.api.balancers import alive_balancers, balancers_answer, lasting, rule_differences, rule_groups
from rosterd.api.overview import Follower, Overview
from rosterd.api.schema import Balancers, RuleDifference
from rosterd.errors import ProxyError, SerfError
from rosterd.model.member import BalancerState
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import SHOW_OLD_WORKER, OldWorker, by_master, connections_in, sessions_in
from rosterd.proxy.runtime_api.refusals import SHOW_REFUSED, Refusals, refusals_in
from rosterd.proxy.runtime_api.stats import MAX_STAT_QUERIES, SHOW_TRAFFIC, Reading, TrafficAnswer, traffic_of
from rosterd.proxy.socket import HAProxySocket
from rosterd.report import Report
from rosterd.serf.queries.rules_query import RuleList
from rosterd.settings import ProxySettings
from rosterd.steering.error_watch import ErrorWatch
from rosterd.system.event_loop import in_slices, pause
from rosterd.telemetry.events import EventBuffer
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)


async def _no_refusals() -> Refusals:
    return {}


async def _no_rule_lists(_: Collection[str]) -> Mapping[str, RuleList]:
    return {}


async def read_refusals(proxy: ProxySettings) -> Refusals:
    try:
        return refusals_in(await HAProxySocket(proxy.runtime_socket, ANSWER_WITHIN_S).ask(SHOW_REFUSED))
    except ProxyError:
        return {}


@dataclass(frozen=True, slots=True)
class DataSources:
    """The sources of every response: current report, event history, counters, traffic and old workers.

    `version` changes whenever anything but the ages in the report may have changed. Traffic and old workers are read
    from HAProxy when a request needs them: `traffic` that of all servers, `traffic_of` that of the servers with these
    ids. `old_workers` is None if the master does not respond. `traffic_history` has the last hour. `balancers` asks all
    balancers for their states, and `rule_lists` some of them for their rules.
    """

    report: Callable[[], Report]
    version: Callable[[], object]
    history: EventBuffer
    metrics: Metrics
    traffic: Callable[[], Awaitable[Reading]]
    traffic_of: Callable[[Collection[int]], Awaitable[Reading]]
    old_workers: Callable[[], Awaitable[tuple[OldWorker, ...] | None]]
    balancers: Callable[[], Awaitable[Mapping[str, BalancerState]]]
    refusals: Callable[[], Awaitable[Refusals]] = _no_refusals
    rule_lists: Callable[[Collection[str]], Awaitable[Mapping[str, RuleList]]] = _no_rule_lists
    traffic_history: TrafficHistory = field(default_factory=TrafficHistory)
    error_watch: ErrorWatch = field(default_factory=ErrorWatch)
    problems: ProblemWatch = field(default_factory=ProblemWatch)


class Overviews:
    """Updates the overview incrementally; the first one is built in slices."""

    def __init__(self, sources: DataSources, balancers: BalancerView | None = None) -> None:
        self.id = secrets.token_hex(4)
        """Distinguishes the versions of these overviews from those of an earlier process."""
        self._sources = sources
        self._balancers = balancers
        self._follower = Follower()

    async def latest(self) -> Overview:
        """Return the overview of the newest report, whose digests are computed as well."""
        report = self._sources.report()
        for generation in report.desired, report.on_disk, report.runs:
            if generation is not None:
                await in_slices(generation.add_up())
        await in_slices(self._follower.follow(report))
        differences = self._balancers.rule_differences if self._balancers else ()
        degraded = self._sources.error_watch.degraded
        return replace(self._follower.overview, degraded=degraded, rule_differences=differences)


SESSIONS_WITHIN_S = 2.0
"""The deadline of an old worker's response, which lists all of its sessions: some tenths of a second for thousands."""


async def read_old_workers(
    master: Master, since: Callable[[], Mapping[int, float]], clock: Callable[[], float]
) -> tuple[OldWorker, ...] | None:
    """Return the old workers, the oldest first; None if the master does not respond.

    `since` returns when each was first seen as an old one, `clock` is monotonic seconds.
    """
    try:
        workers = (await master.processes()).old_workers
    except ProxyError:
        return None
    ordered = sorted(workers, key=lambda worker: -worker.reloads)
    socket = replace(master.socket, deadline_s=SESSIONS_WITHIN_S)
    answers = (_read(socket, worker.pid, since().get(worker.pid, clock())) for worker in ordered)
    return tuple(await asyncio.gather(*answers))


async def _read(master: HAProxySocket, pid: int, since: float) -> OldWorker:
    try:
        response = await master.ask(by_master(SHOW_OLD_WORKER, pid))
        return OldWorker(pid, since, connections_in(response), tuple(await in_slices(sessions_in(response))))
    except ProxyError:
        return OldWorker(pid, since, None, None)


ANSWER_WITHIN_S = 0.5
"""The deadline of an on-demand query to HAProxy."""


class TrafficReader:
    """Reads traffic figures for all clients, in a bounded share of HAProxy's time."""

    def __init__(self, socket: HAProxySocket, clock: Callable[[], float]) -> None:
        self._socket = socket
        self._clock = clock
        self._all = cached_query(partial(read_traffic, socket, clock), clock)
        self._some_again_at = float("-inf")
        self.latest = self._all.latest
        """Returns the figures of all servers, which callers share."""
        self.close = self._all.close

    async def latest_of(self, ids: Collection[int]) -> Reading:
        """Return the figures of the servers with these ids at least.

        A few servers are queried alone, unless that takes more than `MAX_HAPROXY_SHARE` of the time.
        """
        if len(ids) > MAX_STAT_QUERIES or self._clock() < self._some_again_at:
            return await self._all.latest()
        began_at = self._clock()
        self._some_again_at = float("inf")
        try:
            return await read_traffic(self._socket, self._clock, ids)
        finally:
            now = self._clock()
            self._some_again_at = now + min((now - began_at) / MAX_HAPROXY_SHARE, MAX_KEPT_S)


async def read_traffic(
    socket: HAProxySocket, clock: Callable[[], float], ids: Collection[int] | None = None
) -> Reading:
    """Read the figures through `socket`, of all servers or of those with these ids; `clock` is monotonic seconds."""
    response = TrafficAnswer()
    try:
        await socket.ask_for_lines(SHOW_TRAFFIC if ids is None else traffic_of(ids), response.read)
        return Reading(clock(), response.traffic(), "")
    except ProxyError as error:
        return Reading(clock(), None, str(error))


COMPARE_EVERY_S = 10.0


class BalancerView:
    """What all balancers serve. Queried on demand and now and then; gossip takes some tenths of a second to respond."""

    def __init__(self, sources: DataSources) -> None:
        self.rule_differences: Sequence[RuleDifference] = ()
        self._sources = sources
        self._query = cached_query(self._ask, time.monotonic)
        self._last: Balancers | None = None
        self._refreshing: asyncio.Task[None] | None = None
        self._have_diverged = False

    async def fresh(self) -> Balancers:
        """Ask the balancers now, since scripts check the change that they have just made. Raises SerfError."""
        return await self._query.fresh()

    def last(self) -> Balancers | None:
        """Return the previous result without waiting, and refresh it for the next call. None for a lone balancer."""
        if len(alive_balancers(self._sources.report())) < 2:
            return None
        if self._refreshing is None or self._refreshing.done():
            self._refreshing = asyncio.create_task(self._refresh())
        return self._last

    async def keep_comparing(self) -> None:
        """Keep `rule_differences` up to date for the status and the metrics, which must not wait for gossip."""
        while True:
            await pause(COMPARE_EVERY_S)
            if len(alive_balancers(self._sources.report())) < 2:
                self.rule_differences = ()
            else:
                await self._refresh()

    async def close(self) -> None:
        if self._refreshing is not None:
            self._refreshing.cancel()
            await asyncio.gather(self._refreshing, return_exceptions=True)
        await self._query.close()

    async def _refresh(self) -> None:
        with contextlib.suppress(SerfError):  # the page already says that the agent is unreachable
            await self._query.latest()

    async def _ask(self) -> Balancers:
        states = await self._sources.balancers()
        await self._compare_rules(states)
        self._last = balancers_answer(self._sources.report(), states, self.rule_differences)
        self._log(self._last)
        return self._last

    async def _compare_rules(self, states: Mapping[str, BalancerState]) -> None:
        groups = rule_groups(states)
        lists = await self._sources.rule_lists([group[0] for group in groups]) if groups else {}
        before = self.rule_differences
        self.rule_differences = tuple(rule_differences(groups, lists))
        if self.rule_differences and self.rule_differences != before:
            log.warning("balancers.rules_diverged", differences=[each["text"] for each in self.rule_differences])
            self._have_diverged = True

    def _log(self, response: Balancers) -> None:
        """Log when balancers have differed for longer than gossip takes, and when they agree again."""
        if response["agree"] and self._have_diverged:
            self._have_diverged = False
            log.info("balancers.agreed", balancers=len(response["balancers"]))
        elif not self._have_diverged and (differences := lasting(response)):
            self._have_diverged = True
            log.warning("balancers.diverged", differences=differences)


class Readers(NamedTuple):
    traffic: Callable[[], Awaitable[Reading]]
    traffic_of: Callable[[Collection[int]], Awaitable[Reading]]
    old_workers: Callable[[], Awaitable[tuple[OldWorker, ...] | None]]


def on_demand(
    proxy: ProxySettings, old_since: Callable[[], Mapping[int, float]], stack: contextlib.AsyncExitStack
) -> Readers:
    """Return the readers; `old_since` returns when each old worker became one."""
    clock = time.monotonic
    traffic = TrafficReader(HAProxySocket(proxy.runtime_socket, ANSWER_WITHIN_S), clock)
    old_workers = cached_query(partial(read_old_workers, impatient_master(proxy), old_since, clock), clock)
    for reader in (traffic, old_workers):
        stack.push_async_callback(reader.close)
    return Readers(traffic.latest, traffic.latest_of, old_workers.latest)


def impatient_master(proxy: ProxySettings) -> Master:
    """Return the master with short deadlines: for a person, a missing figure is better than a long wait."""
    return Master(HAProxySocket(proxy.master_socket, ANSWER_WITHIN_S), ANSWER_WITHIN_S)
