"""Plan: finds the next step from what HAProxy runs toward the goal."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from rosterd.model import Action, Reload, Running, Runtime
from rosterd.model.plan import Planned
from rosterd.proxy.running_map import read_routes
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.checks.first_checks import FirstChecks
from rosterd.reconcile.checks.overdue_checks import OverdueChecks
from rosterd.reconcile.config_on_disk import ConfigOnDisk
from rosterd.reconcile.decide.weighting import Weighting
from rosterd.reconcile.features import Certificates
from rosterd.reconcile.journal.journal import Journal, log_drift, log_not_applied
from rosterd.reconcile.observe.former_servers import FormerServers
from rosterd.reconcile.observe.observer import Observer
from rosterd.reconcile.observe.poll_schedule import PollSchedule
from rosterd.reconcile.observe.sticky_use import StickyUse
from rosterd.reconcile.plan.planner import Planner, WorkerState
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.outcome import Goal, Outcome
from rosterd.system.event_loop import LongSteps

WATCH_EVERY_S = 0.05
"""The poll interval while the checks of a service may be about to fail on all of its servers."""


class RuntimeResults(Protocol):
    """What has become of earlier commands. `apply/runtime_updater.py` knows it."""

    @property
    def prefers_reload(self) -> bool:
        """Whether the runtime API has failed too often."""

    def refused_by(self, pid: int) -> Mapping[Action, str]:
        """Return the actions that this worker has refused, each with its response."""


@dataclass(frozen=True, kw_only=True)
class PlanStage:
    haproxy: HAProxyState
    observer: Observer
    polls: PollSchedule
    disk: ConfigOnDisk
    runtime: HAProxySocket
    results: RuntimeResults
    certificates: Certificates
    overdue: OverdueChecks
    first_checks: FirstChecks
    former: FormerServers
    weighting: Weighting
    planner: Planner
    journal: Journal
    steps: LongSteps
    clock: Callable[[], float]
    sticky_use: StickyUse = field(default_factory=StickyUse)

    async def run(self, goal: Goal, now: float) -> Planned:
        running = self.haproxy.running
        if running is not None and not self.planner.knows_config_of(running):
            await self._learn_config(goal.outcome, running)
        sticky_in_use = frozenset[str]()
        if running is not None:
            self.former.update_from(goal.outcome.desired, running)
            sticky_in_use = await self.sticky_use.in_use(self.runtime, goal.outcome.desired, now)
        worker = self._worker_state(running, sticky_in_use)
        weighted = goal
        if not worker.by_reload:  # a reload can only set the configured weights
            weighted = await self._with_effective_weights(goal, now)
            self._watch_weights(now)
        before = self.planner.planned
        planned = await self.steps.run(partial(self.planner.plan, weighted, worker, now))
        self._log(before, planned, weighted.outcome, worker)
        self._begin_first_checks(planned, goal)
        return planned

    def close(self) -> None:
        self.first_checks.cancel()

    async def _learn_config(self, outcome: Outcome, running: Running) -> None:
        """Find the configuration and the map of a worker that this daemon has not started."""
        on_disk = self.disk.read()
        learn = partial(
            self.planner.learn_config, outcome.desired, running, on_disk=on_disk, good=self.disk.last_good()
        )
        await self.steps.run(learn, sum(map(len, running.backends.values())))
        path = outcome.revision.settings.proxy.hosts_file
        self.planner.learn_map(await read_routes(self.runtime, path, outcome.text))

    def _worker_state(self, running: Running | None, sticky_in_use: frozenset[str]) -> WorkerState:
        return WorkerState(
            running=running,
            refused=self.results.refused_by(running.pid) if running else {},
            by_reload=self.results.prefers_reload,
            silence=self.observer.silence.reason,
            certificate=self.certificates.reason_to_reload(running.pid) if running else "",
            polled_at=self.observer.polled_at,
            lost_checks=self.overdue.pop_lost(),
            first_checks=self.first_checks.results(),
            sticky_in_use=sticky_in_use,
            starting_down=self.former.starting_down,
        )

    async def _with_effective_weights(self, goal: Goal, now: float) -> Goal:
        if goal.fallback is None:
            return replace(goal, outcome=await self.steps.run(partial(self.weighting.advance, goal.outcome, now)))
        # An edit on trial gets only a preview, so that a rejection leaves no trace.
        edited = await self.steps.run(partial(self.weighting.preview, goal.outcome, now))
        return replace(goal, outcome=edited, fallback=self.weighting.advance(goal.fallback, now))

    def _watch_weights(self, now: float) -> None:
        """Log how the weights have changed, and schedule the polls that they depend on."""
        self.weighting.log_changes()
        self.observer.set_parked(self.weighting.parked)
        if now < self.weighting.watch_until:
            self.polls.request_within(WATCH_EVERY_S, self.clock())
        elif (within_s := self.weighting.next_poll_s(now)) is not None:
            self.polls.request_in_quiet(within_s, self.haproxy.running, self.clock())

    def _log(self, before: Planned, planned: Planned, outcome: Outcome, worker: WorkerState) -> None:
        self.journal.planned(planned.plan)
        log_not_applied(before, planned)
        # A new certificate and a hanging check need a step too, although nobody has changed HAProxy.
        has_other_cause = worker.certificate or worker.lost_checks
        if planned.plan is not None and self.planner.is_drift(planned, outcome.desired) and not has_other_cause:
            log_drift(planned.plan)

    def _begin_first_checks(self, planned: Planned, goal: Goal) -> None:
        """Begin the first checks that the step of this pass waits for. An edit on trial has none."""
        step = planned.meanwhile if isinstance(planned.plan, Reload) else planned.plan
        waits = step.waits if isinstance(step, Runtime | Reload) else ()
        self.first_checks.update_from(waits, goal.proven or goal.outcome)
