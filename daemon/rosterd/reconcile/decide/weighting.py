"""Collects the facts for `weights`, and keeps its result from one pass to the next.

The file has the configured weights; effective ones are set at run time. So a change of health writes no file, and a
HAProxy that starts without the daemon spreads the traffic over all servers.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Final

from rosterd.config.rollout import EditRollout
from rosterd.model import Action, Backend, Desired, EnableChecks, IgnoreChecks, Running, ServerKey, SetWeight
from rosterd.proxy.own_check import OwnCheck
from rosterd.reconcile.journal.weight_events import log_weights
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed
from rosterd.reconcile.observe.watches.lone_servers import LoneServers
from rosterd.reconcile.observe.watches.outlier_watch import OutlierWatch
from rosterd.reconcile.observe.watches.zone_watch import RoundTrips, ZoneWatch
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Outcome
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, Weights, weigh

WATCHED_SHARE: Final = 0.1
"""Health is polled often only when at least this part of the checks fails. Among thousands, some fail all the time."""


class _WeightedCache:
    """The last desired state with effective weights. Later stages skip their work when they get the same object."""

    def __init__(self) -> None:
        self._configured = self._weighted = Desired("", (), "")

    def get(self, configured: Desired, backends: tuple[Backend, ...], forced: frozenset[ServerKey]) -> Desired:
        is_current = configured is self._configured and self._weighted.has_shares(backends, forced)
        if not is_current:
            self._configured = configured
            self._weighted = configured.with_shares(backends, forced)
        return self._weighted


class Weighting:
    """Keeps the effective weights from one pass to the next, and owns the watchers that they depend on."""

    def __init__(  # noqa: PLR0913  three states, and the means of three watchers
        self,
        *,
        agent: AgentState,
        membership: Membership,
        haproxy: HAProxyState,
        rollout: EditRollout,
        feed: CounterFeed,
        round_trips: RoundTrips,
        own_check: OwnCheck,
        wake: Callable[[], object],
        clock: Callable[[], float],
    ) -> None:
        def services() -> tuple[ServiceSettings, ...]:
            return rollout.last_good_or_candidate.weighted

        self.weights: Mapping[str, Weights] = {}
        """The result for each service that uses zones, panic mode, slow start or ejection."""
        self.watch_until = 0.0
        """Until when health is polled often: more checks have failed, and the rest may follow."""
        self.outliers = OutlierWatch(services=services, changed=wake, clock=clock)
        self.lone_servers = LoneServers(
            services=lambda: rollout.last_good_or_candidate.services,
            facts=lambda: rollout.last_good_or_candidate.facts,
            panic_modes=lambda: {name: each.panic_mode for name, each in self.weights.items()},
            changed=wake,
            own_check=own_check,
        )
        self.zone_watch = ZoneWatch(
            agent=agent, membership=membership, services=services, round_trips=round_trips, clock=clock, changed=wake
        )
        self.watchers = partial(feed.poll_for, self.outliers), self.lone_servers.run, self.zone_watch.run
        self._agent = agent
        self._membership = membership
        self._haproxy = haproxy
        self._logged: Mapping[str, Weights] = {}
        self._cache = _WeightedCache()

    def advance(self, outcome: Outcome, now: float) -> Outcome:
        """Return the outcome with effective weights, and keep them: the next ones build on them."""
        found = self._weights_of(outcome, now)
        self._watch_new_failures(found, now)
        self.weights = found
        return self._weighted(outcome, found)

    def preview(self, outcome: Outcome, now: float) -> Outcome:
        """Return the outcome with effective weights, without keeping them."""
        return self._weighted(outcome, self._weights_of(outcome, now))

    def _weights_of(self, outcome: Outcome, now: float) -> Mapping[str, Weights]:
        facts = self._facts(outcome) if outcome.revision.is_adjusted else ()
        return {each.service.name: weigh(each, self.weights.get(each.service.name), now) for each in facts}

    def _weighted(self, outcome: Outcome, found: Mapping[str, Weights]) -> Outcome:
        if not found:
            return outcome
        desired = outcome.desired
        backends = tuple(found[each.service].backend if each.service in found else each for each in desired.backends)
        forced = frozenset((service, name) for service, each in found.items() for name in each.panic_mode.forced)
        return outcome.with_desired(self._cache.get(desired, backends, forced))

    def _facts(self, outcome: Outcome) -> Iterator[Facts]:
        running = self._haproxy.running
        snapshot = self._agent.snapshot
        own_tags = self._membership.tags_of(snapshot.agent) if snapshot else {}
        for service, backend in zip(outcome.revision.weighted, outcome.desired.backends, strict=True):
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
                zone=own_tags.get(service.prefer or "", ""),
                zone_order=self.zone_watch.priorities_for(service),
                outliers=self.outliers.ejected_in(service),
                in_file=outcome.revision.facts[service.name],
                ports=outcome.revision.ports,
            )

    def _watch_new_failures(self, found: Mapping[str, Weights], now: float) -> None:
        """Have health polled often for one check interval, if more of a service's checks fail than before."""
        for service, each in found.items():
            last = self.weights.get(service)
            failing_before = len(last.panic_mode.failing) if last else 0
            failing = len(each.panic_mode.failing)
            total = each.panic_mode.passing + failing
            if failing > failing_before and failing >= WATCHED_SHARE * total:
                self.watch_until = now + each.facts.in_file.check.interval_s

    @property
    def parked(self) -> Mapping[str, Mapping[str, None]]:
        """The servers of each service that are on standby with weight 0."""
        return {service: each.parked for service, each in self.weights.items() if each.parked}

    def next_poll_s(self, now: float) -> float | None:
        """Return in how many seconds HAProxy has to be polled at the latest; None if the weights do not care."""
        return min(
            (seconds for each in self.weights.values() for seconds in _poll_deadlines_s(each, now)), default=None
        )

    def actions_before_stop(self, running: Running, now: float) -> Iterator[Action]:
        """Yield the actions that leave HAProxy able to go on without the daemon."""
        for service, last in self.weights.items():
            found = running.backends.get(service, {})
            unattended = weigh(replace(last.facts, is_unattended=True), last, now)
            for server in unattended.backend.servers:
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
        logged = self._logged
        self._logged = self.weights
        log_weights(logged, self.weights)


def _is_trial(action: Action, weights: Weights | None) -> bool:
    if weights is None or not weights.panic_mode.is_on:
        return False
    if isinstance(action, SetWeight):
        return weights.is_on_standby(action.name)
    return isinstance(action, EnableChecks | IgnoreChecks)


def _poll_deadlines_s(weights: Weights, now: float) -> Iterator[float]:
    """Yield, for each thing that a service's weights wait for, the seconds within which it needs a poll."""
    check = weights.facts.service.check
    written = weights.facts.in_file.check
    if weights.facts.service.panic_ratio:  # before the last servers go down, and no later than the settings ask
        yield min(each.fast_interval_s * max(1, each.fall - 1) for each in (written, check))
    if (trial_s := weights.panic_mode.next_trial_s(now)) is not None:
        yield trial_s
    if weights.parked and not weights.fallbacks:
        yield check.fast_interval_s  # HAProxy has no server to fall back to by itself
    if weights.ramp.since:
        yield max(0.0, weights.ramp.due_at - now)
