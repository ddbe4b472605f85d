"""Collects the facts for `weights`, keeps its result, and logs what has changed.

The file has the configured weights; effective ones are set at run time. So a change of health writes no file, and a
HAProxy that starts without the daemon spreads the traffic over all servers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from math import ceil
from pathlib import Path
from typing import Final, TypeAlias

import structlog

from rosterd.config.rollout import Rollout
from rosterd.errors import ProxyError, SerfError
from rosterd.model import Action, Desired, EnableChecks, IgnoreChecks, Running, Server, ServerKey, SetWeight
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.own_check import OwnCheck
from rosterd.proxy.runtime_api.stats import SHOW_SERVER_STAT, counters_in
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.state import AgentState, HAProxyState, Membership
from rosterd.settings import ServiceSettings
from rosterd.system.event_loop import in_slices, pause
from rosterd.telemetry.events import MAX_LISTED, MAX_SINGLE_SERVERS
from rosterd.weights.effective import Facts, Weights, weigh
from rosterd.weights.ejection import Counters, Ejection, Outliers, outliers_after
from rosterd.weights.panic_mode import PanicMode
from rosterd.weights.zones import Distances, Priorities, Zone, distances_after, nodes_to_ask

log = structlog.get_logger(__name__)


CHECK_EVERY_S: Final = 1.0


@dataclass(slots=True, kw_only=True, eq=False)
class LoneServers:
    """Checks each server that is the only one of a service in panic mode. `changed` wakes the loop.

    HAProxy cannot try such a check: a failure would leave the service without a server. So the daemon makes the same
    request itself, and enables HAProxy's check again once that succeeds.
    """

    services: Callable[[], tuple[ServiceSettings, ...]]
    panic_modes: Callable[[], Mapping[str, PanicMode]]
    changed: Callable[[], object]
    own_check: OwnCheck
    passing: frozenset[ServerKey] = field(default=frozenset(), init=False)

    async def run(self) -> None:
        while True:
            await self.check()
            await pause(CHECK_EVERY_S)

    async def check(self) -> None:
        panic_modes, found = self.panic_modes(), dict[ServerKey, tuple[Server, ServiceSettings]]()
        for service in self.services():
            if (panic_mode := panic_modes.get(service.name)) and (name := panic_mode.lone_server):
                found[service.name, name] = panic_mode.checks.servers[name], service
        results = await asyncio.gather(*(self.own_check(server, service) for server, service in found.values()))
        passing = frozenset(key for key, result in zip(found, results, strict=True) if result)
        if passing != self.passing:
            self.passing = passing
            self.changed()


WATCHED_SHARE: Final = 0.1
"""Health is polled often only when at least this part of the checks fails. Among thousands, some fail all the time."""

COUNTS_WITHIN_S: Final = 2.0
COUNT_EVERY_S: Final = 1.0
MAX_COUNT_EVERY_S: Final = 5.0
MAX_COUNTING_SHARE: Final = 0.02
"""With thousands of servers the counters are read less often, so that it takes about this part of the time."""

ASK_EVERY_S: Final = 60.0
SETTLES_WITHIN_S: Final = 30.0
"""The round-trip times of an agent that has just started are wrong."""

MAX_ASKED: Final = 1_000
"""Maximum number of nodes that the agent is asked for at a time: any number of members may name zones of their own."""

RoundTrips: TypeAlias = Callable[[Iterable[str]], Awaitable[Mapping[str, float]]]
"""Returns the round-trip times to members, in seconds, without those that the agent does not know."""

_NO_OUTLIERS: Final = Outliers()
_NO_DESIRED: Final = Desired("", (), "")


class Weighting:
    """Keeps the effective weights from one pass to the next, and owns the watchers that they depend on."""

    def __init__(  # noqa: PLR0913  three states, and the means of three watchers
        self,
        *,
        agent: AgentState,
        membership: Membership,
        haproxy: HAProxyState,
        rollout: Rollout,
        runtime_socket: Path,
        round_trips: RoundTrips,
        own_check: OwnCheck,
        wake: Callable[[], object],
        clock: Callable[[], float],
    ) -> None:
        def services() -> tuple[ServiceSettings, ...]:
            return rollout.last_good_or_candidate.settings.services

        self.weights: Mapping[str, Weights] = {}
        """The result for each service that uses zones, panic mode, slow start or ejection."""
        self.watch_until = 0.0
        """Until when health is polled often: more checks have failed, and the rest may follow."""
        self.outliers = OutlierWatch(
            socket=HAProxySocket(runtime_socket, COUNTS_WITHIN_S), services=services, changed=wake, clock=clock
        )
        self.lone_servers = LoneServers(
            services=lambda: rollout.last_good_or_candidate.services,
            panic_modes=lambda: {name: each.panic_mode for name, each in self.weights.items()},
            changed=wake,
            own_check=own_check,
        )
        self.zone_watch = ZoneWatch(
            agent=agent, membership=membership, services=services, round_trips=round_trips, clock=clock, changed=wake
        )
        self.watchers = self.outliers.run, self.lone_servers.run, self.zone_watch.run
        self._agent, self._membership, self._haproxy = agent, membership, haproxy
        self._logged: Mapping[str, Weights] = {}
        self._last = _NO_DESIRED, _NO_DESIRED

    def applied(self, outcome: Outcome, now: float, *, is_candidate: bool = False) -> Outcome:
        """Return the outcome with effective weights. The result for a candidate is not kept: it may be rejected."""
        desired, found = outcome.desired, dict[str, Weights]()
        if outcome.revision.is_adjusted:
            found = {
                facts.service.name: weigh(facts, self.weights.get(facts.service.name), now)
                for facts in self._facts(outcome)
            }
        if not is_candidate:
            self._watch(found, now)
            self.weights = found
        if not found:
            return outcome
        backends = tuple(found[each.service].backend if each.service in found else each for each in desired.backends)
        forced = frozenset((service, name) for service, each in found.items() for name in each.panic_mode.forced)
        known, last = self._last
        if known is not desired or last.with_shares(backends, forced) is not last:
            self._last = desired, desired.with_shares(backends, forced)
        return outcome.with_desired(self._last[1])

    def _facts(self, outcome: Outcome) -> Iterator[Facts]:
        running, snapshot = self._haproxy.running, self._agent.snapshot
        tags = self._membership.tags_of(snapshot.agent) if snapshot else {}
        for service, backend in zip(outcome.revision.settings.services, outcome.desired.backends, strict=True):
            if not service.is_adjusted:
                continue
            last = self.weights.get(service.name)
            last_seen = last.facts.running if last else {}
            yield Facts(
                service=service,
                backend=backend,
                entries=outcome.table.entries,
                running=running.backends.get(service.name, {}) if running else last_seen,
                answered=self._haproxy.answered,
                own_passing=self.lone_servers.passing,
                zone=tags.get(service.prefer or "", ""),
                zone_order=self.zone_watch.priorities_for(service),
                outliers=self.outliers.found.get(service.name, _NO_OUTLIERS).out if service.error_limit else {},
            )

    def _watch(self, found: Mapping[str, Weights], now: float) -> None:
        for service, each in found.items():
            failing, last = len(each.panic_mode.failing), self.weights.get(service)
            is_more = failing > (len(last.panic_mode.failing) if last else 0)
            if is_more and failing >= WATCHED_SHARE * (each.panic_mode.passing + failing):
                self.watch_until = now + each.facts.service.check.interval_s

    @property
    def parked(self) -> Mapping[str, Mapping[str, None]]:
        """The servers of each service that are on standby with weight 0."""
        return {service: each.parked for service, each in self.weights.items() if each.parked}

    def next_poll_s(self, now: float) -> float | None:
        """Return in how many seconds HAProxy has to be polled at the latest; None if the weights do not care."""
        return min((seconds for each in self.weights.values() for seconds in _polls_s(each, now)), default=None)

    def handover(self, running: Running, now: float) -> Iterator[Action]:
        """Yield the actions that leave HAProxy able to go on without the daemon."""
        for service, last in self.weights.items():
            found = running.backends.get(service, {})
            alone = weigh(replace(last.facts, is_unattended=True), last, now).backend
            for server in alone.servers:
                if (seen := found.get(server.name)) is None:
                    continue
                if server.weight != seen.weight and (seen.weight > 0 or seen.standby):
                    yield SetWeight(service, server.name, server.weight)
                if seen.check_off and server.name in last.panic_mode.failing:
                    yield EnableChecks(service, server.name)

    def are_trials(self, actions: Iterable[Action]) -> bool:
        """True if the actions only toggle checks, and the standby servers behind them, in services in panic mode."""
        return all(_is_trial(action, self.weights.get(action.service)) for action in actions)

    def log_changes(self) -> None:
        logged, self._logged = self._logged, self.weights
        for service in sorted(self.weights.keys() | logged.keys()):
            before, after = logged.get(service), self.weights.get(service)
            _log_zone(service, before.zone if before else None, after.zone if after else None)
            _log_panic_mode(service, *(each.panic_mode if each else PanicMode() for each in (before, after)))
            _log_ejections(service, before.ejected if before else {}, after.ejected if after else {})


def _is_trial(action: Action, weights: Weights | None) -> bool:
    if weights is None or not weights.panic_mode.is_on:
        return False
    if isinstance(action, SetWeight):
        return weights.is_on_standby(action.name)
    return isinstance(action, EnableChecks | IgnoreChecks)


def _polls_s(weights: Weights, now: float) -> Iterator[float]:
    check = weights.facts.service.check
    if weights.facts.service.panic_ratio:
        yield check.fast_interval_s * max(1, check.fall - 1)  # before the last servers go down
    if (trial_s := weights.panic_mode.next_trial_s(now)) is not None:
        yield trial_s
    if weights.parked and not weights.fallbacks:
        yield check.fast_interval_s  # HAProxy has no server to fall back to by itself
    if weights.ramp.since:
        yield max(0.0, weights.ramp.due_at - now)


def _log_zone(service: str, before: Zone | None, after: Zone | None) -> None:
    if after and after.spilled_ratio and not (before and before.spilled_ratio):
        log.warning(
            "zone.spilled_over",
            service=service,
            zone=after.name,
            serving_ratio=round(after.serving_ratio, 2),
            spilled_ratio=round(after.spilled_ratio, 2),
            effect="servers of other zones get a part of the traffic",
        )
    elif before and before.spilled_ratio and not (after and after.spilled_ratio):
        log.info("zone.recovered", service=service, zone=before.name)


def _log_panic_mode(service: str, before: PanicMode, after: PanicMode) -> None:
    if after.is_on and not before.is_on:
        log.warning(
            "service.panic_started",
            service=service,
            passing=after.passing,
            failing=len(after.failing),
            effect="its servers take traffic whatever their health checks say",
        )
    elif before.is_on and not after.is_on:
        log.info("service.panic_ended", service=service, passing=after.passing, failing=len(after.failing))


def _log_ejections(service: str, before: Mapping[str, Ejection], after: Mapping[str, Ejection]) -> None:
    new, over = sorted(after.keys() - before.keys()), sorted(before.keys() - after.keys())
    if len(new) > MAX_SINGLE_SERVERS:
        log.warning(
            "servers.ejected",
            service=service,
            servers_total=len(new),
            names=new[:MAX_LISTED],
            max_for_s=max(after[name].lasts_s for name in new),
            effect="the servers get next to no traffic for this time",
        )
        new = []
    for name in new:
        log.warning(
            "server.ejected",
            service=service,
            server=name,
            error_ratio=round(after[name].error_ratio, 2),
            for_s=after[name].lasts_s,
            effect="the server gets next to no traffic for this time",
        )
    if len(over) > MAX_SINGLE_SERVERS:
        log.info("servers.readmitted", service=service, servers_total=len(over), names=over[:MAX_LISTED])
        over = []
    for name in over:
        log.info("server.readmitted", service=service, server=name)


# --- facts that are polled beside the loop ------------------------------------------------------------------------


@dataclass(slots=True, kw_only=True, eq=False)
class OutlierWatch:
    """Reads HAProxy's counters for services with `error_limit`, and finds the outliers. `changed` wakes the loop."""

    socket: HAProxySocket
    services: Callable[[], tuple[ServiceSettings, ...]]
    changed: Callable[[], object]
    clock: Callable[[], float]
    found: Mapping[str, Outliers] = field(default_factory=dict, init=False)

    async def run(self) -> None:
        while True:
            began_at = self.clock()
            await self.read()
            rest_s = ceil((self.clock() - began_at) / MAX_COUNTING_SHARE)
            await pause(min(MAX_COUNT_EVERY_S, max(COUNT_EVERY_S, rest_s)))

    async def read(self) -> None:
        """Read once, if a service needs it; a HAProxy that does not answer changes nothing."""
        services = [service for service in self.services() if service.error_limit]
        try:
            rows = await in_slices(counters_in(await self.socket.ask(SHOW_SERVER_STAT))) if services else []
        except ProxyError:
            return
        counters = dict[str, dict[str, Counters]]()
        for (name, server), row in rows:
            if server != WAIT_SERVER:
                counters.setdefault(name, {})[server] = row
        now, before = self.clock(), self.found
        self.found = {
            each.name: outliers_after(
                before.get(each.name, _NO_OUTLIERS),
                counters.get(each.name, {}),
                each.error_limit,
                each.max_ejected_ratio,
                now,
            )
            for each in services
        }
        if any(each.out != before.get(name, _NO_OUTLIERS).out for name, each in self.found.items()):
            self.changed()


@dataclass(slots=True, kw_only=True, eq=False)
class ZoneWatch:
    """Asks the agent how far the other zones are, by each tag that a service prefers. `changed` wakes the loop."""

    agent: AgentState
    membership: Membership
    services: Callable[[], tuple[ServiceSettings, ...]]
    round_trips: RoundTrips
    clock: Callable[[], float]
    changed: Callable[[], object]
    found: Mapping[str, Distances] = field(default_factory=dict, init=False)

    def priorities_for(self, service: ServiceSettings) -> Priorities:
        """Return the order of the zones for a service; empty while none is known."""
        return self.found.get(service.prefer or "", Distances()).priorities

    async def run(self) -> None:
        while True:
            await pause(ASK_EVERY_S)
            await self.ask()

    async def ask(self) -> None:
        """Ask once, if a service needs it; an agent that does not answer changes nothing."""
        reachability = self.agent.reachability
        if reachability.error or self.clock() < reachability.since + SETTLES_WITHIN_S:
            return
        own = self.membership.tags_of(self.agent.snapshot.agent) if self.agent.snapshot else {}
        tags = {each.prefer for each in self.services() if each.prefer in own and not each.spill_priority}
        entries, before = self.membership.table.entries.values(), self.found
        nodes = {tag: nodes_to_ask(entries, tag, own[tag]) for tag in tags if tag is not None}
        try:
            names = chain.from_iterable(names for zones in nodes.values() for names in zones.values())
            times = await self.round_trips(islice(names, MAX_ASKED)) if nodes else {}
        except SerfError:
            return
        self.found = {tag: distances_after(before.get(tag, Distances()), zones, times) for tag, zones in nodes.items()}
        if self.found != before:
            self.changed()
