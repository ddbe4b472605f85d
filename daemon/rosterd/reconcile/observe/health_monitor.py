"""Follows the health of servers: logs what goes up or down, and reacts to checks that hang or get 401."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial

from rosterd.config.rollout import EditRollout
from rosterd.model import Running
from rosterd.reconcile.checks.overdue_checks import OverdueChecks
from rosterd.reconcile.checks.unauthorized_checks import UnauthorizedChecks
from rosterd.reconcile.journal.journal import Journal
from rosterd.reconcile.observe.observer import Observer
from rosterd.reconcile.observe.poll_schedule import PollSchedule
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.health import CheckDetails, HealthHistory, without_unwanted
from rosterd.reconcile.state.membership import Membership
from rosterd.services.declared.claims import Claims
from rosterd.system.event_loop import LongSteps
from rosterd.weights.effective import Weights


@dataclass(frozen=True, kw_only=True)
class HealthMonitor:
    history: HealthHistory
    haproxy: HAProxyState
    membership: Membership
    decisions: Decisions
    rollout: EditRollout
    weights: Callable[[], Mapping[str, Weights]]
    claims: Callable[[], Claims]
    observer: Observer
    polls: PollSchedule
    overdue: OverdueChecks
    unauthorized: UnauthorizedChecks
    journal: Journal
    steps: LongSteps
    clock: Callable[[], float]

    @property
    def details(self) -> CheckDetails:
        """What a message needs in order to say why a server is down."""
        contents = self.decisions.contents
        return CheckDetails(
            self.rollout.last_good_or_candidate.facts,
            self.observer.check_statuses,
            self.overdue.out,
            self.membership.table.entries,
            self.claims(),
            contents.options if contents else {},
        )

    async def judge_checks(self, running: Running) -> None:
        """React to checks that get 401 or hang, and schedule the poll that shows what becomes of them."""
        revision = self.rollout.last_good_or_candidate
        factors = self.decisions.check_interval_factors
        await self.unauthorized.update_from(running, revision, self.clock())
        has_set_health = await self.overdue.update_from(running, revision, factors, self.clock())
        if has_set_health:
            self.polls.request_now(self.clock())
        elif self.overdue.next_poll_s is not None:
            self.polls.request_in_quiet(self.overdue.next_poll_s, running, self.clock())

    async def update_and_log(self, now: float) -> None:
        """Update the history of health from the last poll, and log the servers that have gone up or down."""
        running = self.haproxy.running
        decision = self.decisions.decision
        newest = self.decisions.outcome  # unlike `decision`, also that of an edit on trial
        if running is None or decision is None:
            return
        # Panic mode turns the checks of failing servers on for a moment.
        tried = {service: weights.panic_mode.tried for service, weights in self.weights().items()}
        self.history.stand_ins = self.rollout.last_good_or_candidate.stand_ins
        changes = await self.steps.run(
            partial(self.history.update_from, running, decision.backends, now, tried, self.details)
        )
        if changes and newest is not None:  # a server that an edit on trial has removed is not down
            changes = tuple(without_unwanted(changes, newest.decision.backends))
        self.journal.health_changed(changes)

    def close(self) -> None:
        self.overdue.close()
