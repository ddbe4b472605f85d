"""Decide: finds the servers and the configuration that HAProxy should have."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

from rosterd.config.rollout import EditRollout
from rosterd.errors import TemplateError
from rosterd.model import ServerKey
from rosterd.model.layered import changed_keys
from rosterd.policy import ServersByBackend
from rosterd.reconcile.checks.connect_checks import ConnectChecks
from rosterd.reconcile.config_on_disk import ConfigOnDisk
from rosterd.reconcile.decide.balancer_keeper import BalancerKeeper
from rosterd.reconcile.decide.decider import Decider
from rosterd.reconcile.decide.guard import Guard
from rosterd.reconcile.decide.member_updater import MemberUpdater
from rosterd.reconcile.decide.service_updater import ServiceUpdater
from rosterd.reconcile.features import Certificates, TrafficSteering
from rosterd.reconcile.manual.states import ManualStates
from rosterd.reconcile.observe.poll_schedule import MANY_SERVERS, PollSchedule
from rosterd.reconcile.startup import Startup
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Goal, Outcome
from rosterd.reconcile.verdicts.verdicts import Verdicts
from rosterd.reconcile.wakeup import Wakeup

DEPLOY_POLL_S = 0.2
"""The poll interval during a deploy, which depends on the health of servers from one moment to the next."""


@dataclass(frozen=True, kw_only=True)
class DecideStage:
    agent: AgentState
    haproxy: HAProxyState
    membership: Membership
    decisions: Decisions
    rollout: EditRollout
    startup: Startup
    disk: ConfigOnDisk
    members: MemberUpdater
    balancers: BalancerKeeper
    services: ServiceUpdater
    manual: ManualStates
    guard: Guard
    connect_checks: ConnectChecks
    decider: Decider
    steering: TrafficSteering
    certificates: Certificates
    verdicts: Verdicts
    polls: PollSchedule
    wakeup: Wakeup
    poll_now: Callable[[], Awaitable[None]]
    draining: Callable[[], Collection[ServerKey]]
    """Returns the servers that the last plan has found on their way out, without the finishing ones."""
    on_stored_config: Callable[[str], object]
    """Gets the file that an earlier daemon has left, before it is overwritten."""
    record: Callable[[Outcome, float], None]
    """The flight recorder."""

    async def run(self, now: float) -> Goal | None:
        """Return the goal of the pass; None if too little is known yet, or the template fails with these members."""
        snapshot = self.agent.snapshot
        served = self.decisions.served
        away_drains = self.manual.away_drains
        goal = await self._decide(now)
        if self.agent.snapshot is not snapshot:
            # The first list of a burst has only some of its members, which would get all the waiting requests.
            goal = await self._decide(now)
        if self._changes_away_drain(away_drains) or self._removes_by_maintenance(served):
            # We are about to put a server into maintenance. That would hide a `disable server` or an `enable server`
            # sent since the last poll, so poll again.
            await self.poll_now()
            goal = await self._decide(now)
        return goal

    def due_at(self, now: float) -> float | None:
        """Return when time alone may change the decision, as at the end of a hold."""
        review_at = self.decisions.decision.review_at if self.decisions.decision else None
        return review_at if review_at is not None and review_at > now else None

    def close(self) -> None:
        self.services.close()
        self.connect_checks.close()

    async def _decide(self, now: float) -> Goal | None:
        if not self.startup.may_decide(now) or (not self.decisions.server_count and self.members.entries.are_awaited()):
            return None
        if self.decisions.outcome is None:
            self._start_from_file()
        await self._update_members_and_services(now)
        self.balancers.update()
        self._update_manual_states(now)
        self._update_steering(now)
        outcome = await self._outcome(now)
        if outcome is None:
            return None
        await self.certificates.prepare(outcome.revision.settings)
        goal = await self.decider.goal(outcome, now)
        if goal.proven is not None:  # an edit on trial may yet be rejected, and must leave no trace then
            self._commit(goal.proven, now)
        await self.guard.store(goal)
        return goal

    def _start_from_file(self) -> None:
        config = self.disk.read() or ""
        self.decider.inherit_from_file(config)
        self.on_stored_config(config)

    async def _update_members_and_services(self, now: float) -> None:
        members_before = self.membership.table
        if self.members.entries.all != self.members.entries.applied:
            await self.poll_now()  # an entry's weight 0 would hide a `disable server` sent since the last poll
        await self.members.update(now)
        if self.manual.has_member_gone_since(members_before):
            # An `enable server` from just before the leave must not count as one for a server that is away.
            await self.poll_now()
        if await self.services.update(self.decider.in_maintenance, now):
            await self.members.update(now)  # the tags for a new service count only now

    def _update_manual_states(self, now: float) -> None:
        self.manual.update_stored()
        self.decider.serve_again(self.manual.begin_holds(now), now)
        self.manual.remember_absent(now)

    def _update_steering(self, now: float) -> None:
        self.decider.steer(self.steering.steer(now))
        if self.steering.needs_fast_polls:
            self.polls.request_in_quiet(DEPLOY_POLL_S, self.haproxy.running, now)

    async def _outcome(self, now: float) -> Outcome | None:
        # Only a running HAProxy can try an edit. One that is about to start gets what is known to work.
        revision = self.rollout.in_force(now) if self.haproxy.running else self.rollout.last_good_or_candidate
        try:
            return await self.decider.decide(revision, now)
        except TemplateError as error:
            if self.rollout.is_on_trial(revision):
                self.wakeup.wake("rejection")  # the last good revision takes over at once
            self.verdicts.on_template_error(revision, error)
            return None

    def _commit(self, proven: Outcome, now: float) -> None:
        self.decider.commit(proven)
        self.connect_checks.update_from(proven)
        self.manual.on_goal(proven)
        self.certificates.want(proven.revision.settings, proven.revision.services, self.services.removed())
        self.record(proven, now)

    def _changes_away_drain(self, before: frozenset[ServerKey]) -> bool:
        """Return whether a drained server has just gone away or come back, or is away and has yet to drain."""
        return self.manual.away_drains != before or not before.isdisjoint(self.draining())

    def _removes_by_maintenance(self, before: ServersByBackend) -> bool:
        """Return whether a server of `before` is about to be put into maintenance, and a manual state would matter."""
        revision = self.rollout.last_good_or_candidate
        served = self.decisions.served
        if served is before or not revision.settings.policy.stable_addresses:
            return False
        if self.decisions.server_count >= MANY_SERVERS:  # a poll would delay the leave too much
            return False
        changed = changed_keys(before, served) & before.keys() & revision.facts.keys()
        shrunk = (service for service in changed if before[service].keys() - served.get(service, {}).keys())
        return any(service in revision.cookies or revision.facts[service].leaves_by_maintenance for service in shrunk)
