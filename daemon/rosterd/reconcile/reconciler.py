"""The control loop: observe, decide, plan, apply. `Reconciler.reconcile` is one pass, and the place to start reading.

The loop is level-triggered. A wake-up carries no data: each pass works from the agent's newest member list and from
what HAProxy reports. A plan is one step, and HAProxy is read back after it, so a lost event, a failed command or a
restart of either side needs no special handling: the next pass finds the difference.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from rosterd.config.edits import Edits
from rosterd.config.good_overrides import GoodOverrides
from rosterd.config.incremental_renderer import IncrementalRenderer
from rosterd.config.last_good import GoodTemplate
from rosterd.config.revision import is_of_revision
from rosterd.config.rollout import LOOK_EVERY_S, EditRollout
from rosterd.errors import ProxyError, ReloadPostponed, TemplateError
from rosterd.members.table import Table
from rosterd.model import (
    Action,
    AddServer,
    Desired,
    Nothing,
    Plan,
    Reload,
    Running,
    Runtime,
    Server,
    ServerKey,
    member_of,
)
from rosterd.model.layered import changed_keys
from rosterd.policy import ServersByBackend
from rosterd.policy.guard_memory import GuardMemory
from rosterd.policy.rules import AddressRules
from rosterd.proxy.installer import Applied, Installer
from rosterd.proxy.own_check import OwnCheck, passes, passes_exactly
from rosterd.proxy.running_map import read_routes
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.away_servers import has_gone_with_state
from rosterd.reconcile.catalog import Catalog
from rosterd.reconcile.claims_file import ClaimsFile
from rosterd.reconcile.config_updater import ConfigUpdater
from rosterd.reconcile.connect_checks import ConnectChecks
from rosterd.reconcile.decider import Decider
from rosterd.reconcile.decision_events import log_staleness
from rosterd.reconcile.features import Certificates, TrafficSteering
from rosterd.reconcile.file_reloads import FileReloads
from rosterd.reconcile.first_checks import FirstChecks
from rosterd.reconcile.follow_up_reloads import FollowUpReloads
from rosterd.reconcile.guard_file import GuardFile
from rosterd.reconcile.health import CheckDetails, HealthHistory, without_unwanted
from rosterd.reconcile.heir_checks import HeirChecks
from rosterd.reconcile.journal import Journal, log_drift, log_not_applied
from rosterd.reconcile.observer import MIN_SERVERS, AgentListener, Observer, PollSchedule
from rosterd.reconcile.overdue_checks import OverdueChecks
from rosterd.reconcile.planning.diff import OWN_CHECK, is_settled
from rosterd.reconcile.planning.outcome import Goal, Outcome
from rosterd.reconcile.planning.planner import Planned, Planner, WorkerState
from rosterd.reconcile.runtime_updater import RuntimeUpdater
from rosterd.reconcile.state import AgentState, SharedState
from rosterd.reconcile.unauthorized_checks import UnauthorizedChecks
from rosterd.reconcile.watches.counter_feed import CounterFeed
from rosterd.reconcile.watches.zone_watch import RoundTrips
from rosterd.reconcile.weighting import Weighting
from rosterd.services.removals import removed_services
from rosterd.system.event_loop import LongSteps
from rosterd.system.sd_notify import Notifier
from rosterd.system.state_writer import StateWriters
from rosterd.telemetry.trace import Word

log = structlog.get_logger(__name__)

MAX_REQUESTS_PER_PASS = 20
"""Socket timeouts that the watchdog allows for one pass."""

WATCH_EVERY_S = 0.05
"""Poll interval while the checks of a service may be about to fail on all of its servers."""

DEPLOY_POLL_S = 0.2

STARTING_POLL_S = 0.03
"""Poll interval while a new HAProxy is expected to start from the file."""

HAND_OVER_WITHIN_S = 1.5
"""The part of a graceful stop that may be spent on restoring weights and checks."""

AFTER_BUG_S = 1.0

BEGIN_WITHIN_S = 5.0
"""How long a starting daemon waits for HAProxy, the agent or a first server before it goes on without them."""

LOG_WITHIN_S = 0.2
"""How long the agent's log, which tells whether it is joining a cluster, may lag behind its first reply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """Everything outside the loop; tests replace it. `clock` is monotonic, `jitter` random from 0 to 1."""

    edits: Edits
    good_template: GoodTemplate
    good_overrides: GoodOverrides
    claims_file: ClaimsFile
    guard_file: GuardFile
    writers: StateWriters
    renderer: IncrementalRenderer
    runtime: HAProxySocket
    installer: Installer
    notifier: Notifier
    journal: Journal
    clock: Callable[[], float]
    jitter: Callable[[], float]
    round_trips: RoundTrips
    record: Callable[[Outcome, float], None]
    own_check: OwnCheck = passes
    first_check: OwnCheck = passes_exactly
    min_servers: int = MIN_SERVERS
    steps: LongSteps = field(default_factory=LongSteps)


class Reconciler:
    """Keeps one HAProxy in step with the cluster. The stages hold the state; this class holds their order."""

    def __init__(
        self,
        deps: Dependencies,
        state: SharedState,
        feed: CounterFeed,
        steering: TrafficSteering,
        certificates: Certificates,
    ) -> None:
        self._deps, self._clock, self._steps = deps, deps.clock, deps.steps
        self._edits, self._journal, self._notifier = deps.edits, deps.journal, deps.notifier
        self._steering, self._certificates = steering, certificates
        self.agent = agent = state.agent
        self.haproxy = haproxy = state.haproxy
        self.membership = membership = state.membership
        self.rollout = rollout = deps.edits.rollout
        self.wakeup = asyncio.Event()
        """Set to ask for another pass within the current trace; `wake` also records a trigger."""
        clock, metrics = deps.clock, deps.journal.metrics

        self.agent_listener = AgentListener(agent, metrics, self.wake, clock)
        self.planner = Planner(rollout, membership)
        self.polls = PollSchedule(clock(), deps.min_servers)
        self.observer = Observer(
            haproxy=haproxy,
            membership=membership,
            transitions=self.planner.transitions,
            schedule=self.polls,
            runtime=deps.runtime,
            master=deps.installer.master,
            journal=deps.journal,
            steps=deps.steps,
            clock=clock,
        )
        self.health = HealthHistory()
        self.catalog = Catalog(rollout, deps.claims_file, deps.writers, steering, deps.steps, clock)
        self.heirs = HeirChecks(deps.own_check, self._may_reach, partial(self.wake, "poll"))
        self._guard = GuardMemory(deps.guard_file.read())
        self.decider = Decider(
            agent=agent,
            membership=membership,
            haproxy=haproxy,
            rollout=rollout,
            renderer=deps.renderer,
            guard=self._guard,
            steps=deps.steps,
            clock=clock,
        )
        self.weighting = Weighting(
            agent=agent,
            membership=membership,
            haproxy=haproxy,
            rollout=rollout,
            feed=feed,
            round_trips=deps.round_trips,
            own_check=deps.own_check,
            wake=partial(self.wake, "poll"),
            clock=clock,
        )
        self.overdue = OverdueChecks(
            socket=deps.runtime, membership=membership, own_check=deps.own_check, changed=self._poll_at_once
        )
        self.first_checks = FirstChecks(deps.first_check, self.wakeup.set, clock)
        self.connect_checks = ConnectChecks(deps.first_check, partial(self.wake, "poll"))
        self.unauthorized = UnauthorizedChecks(deps.runtime, rollout.newest.settings.proxy.state_dir, deps.writers)
        self.updater = RuntimeUpdater(deps.runtime, metrics)
        self.config_updater = ConfigUpdater(
            installer=deps.installer,
            rollout=rollout,
            metrics=metrics,
            wake=self.wakeup.set,
            clock=clock,
            jitter=deps.jitter,
        )
        self.file_reloads = FileReloads(deps.installer.referenced, self.config_updater, deps.edits, deps.runtime, clock)
        self.follow_ups = FollowUpReloads(deps.installer, self.config_updater, self.wakeup.set, clock)

        self.version = 0
        """Changes whenever the state of the loop may have."""
        self.startup = Startup(agent, rollout, clock())
        self._pass_began_at: float | None = None
        self._inputs_read_at = clock()
        self._is_stale = False
        self._must_reread = False

    async def reconcile(self) -> None:
        """Make one pass."""
        self.wakeup.clear()
        self._journal.begin_pass()
        await self._observe()
        now = self._clock()
        await self._track_health(now)
        snapshot, served = self.agent.snapshot, self.decider.served
        drains = self.haproxy.manual.away.drains_in_maintenance
        goal = await self._find_goal(now)
        still_drains = not drains.isdisjoint(self.planner.transitions.departed)
        has_other_drains = self.haproxy.manual.away.drains_in_maintenance != drains
        if still_drains or has_other_drains or self._removes_by_maintenance(served):
            # The next step sets a state, which would hide one that an operator has set since the last poll.
            self.polls.request_now(self._clock())
            await self._poll_haproxy()
            goal = await self._find_goal(now)
        if self.agent.snapshot is not snapshot:
            # The first list of a burst has only some of its members, which would get all the waiting requests.
            goal = await self._find_goal(now)
        if goal is None:
            self.config_updater.cancel_reload()
            return
        planned = await self._plan(goal, now)
        self._follow_first_checks(planned, goal)
        await self._apply(planned, goal)
        await self._reload_same_text(planned.plan, goal)

    # --- observe ---------------------------------------------------------------------------------------------------

    async def _observe(self) -> None:
        if self._clock() >= self.polls.due_at:
            await self._poll_haproxy()
        self._inputs_read_at = self._clock()
        self._take_edits()
        now, stale_at, was_stale = self._clock(), self._stale_at, self._is_stale
        self._is_stale = stale_at is not None and now >= stale_at
        if self._is_stale != was_stale:
            log_staleness(self.agent.reachability, now)

    async def _poll_haproxy(self) -> None:
        interval_s = self.rollout.newest.settings.proxy.observe_interval_s
        if self.rollout.probation is not None:
            interval_s = min(interval_s, LOOK_EVERY_S)
        with self._logging_overrides():
            running = await self.observer.poll(interval_s)
        if running is not None:
            self.rollout.note_alive(self._clock())
            await self._follow_checks(running)
        elif self.observer.has_exited:
            await self.config_updater.on_haproxy_exit()
        if self.observer.was_away:
            self.config_updater.on_haproxy_back()
        if found := running or self.observer.relayed:
            await self.decider.inherit(found, self._clock())

    async def _follow_checks(self, running: Running) -> None:
        revision, factors = self.rollout.last_good_or_candidate, self.decider.check_interval_factors
        await self.unauthorized.see(running, revision, self._clock())
        if await self.overdue.see(running, revision, factors, self._clock()):
            self.polls.request_now(self._clock())
        elif self.overdue.next_poll_s is not None:
            self.polls.request_in_quiet(self.overdue.next_poll_s, running, self._clock())

    def _poll_at_once(self) -> None:
        self.polls.request_now(self._clock())
        self.wake("poll")

    def _take_edits(self) -> None:
        if self._must_reread:
            self._must_reread = False
            if self.startup.is_complete:
                self._notifier.reloading()
            self._edits.read_anyway()
            self.config_updater.on_edit()
        if self._edits.take(self.membership.table):
            self._inputs_read_at = self._edits.read_at
            self._journal.begin("file")
            self.config_updater.on_edit()
        if self.startup.is_complete and not self._edits.are_under_way:
            self._notifier.ready()

    async def _track_health(self, now: float) -> None:
        running, decision, newest = self.haproxy.running, self.decider.decision, self.decider.outcome
        if running is None or decision is None:
            return
        tried = {service: each.panic_mode.tried for service, each in self.weighting.weights.items()}
        self.health.stand_ins = self.rollout.last_good_or_candidate.stand_ins
        see = partial(self.health.see, running, decision.backends, now, tried, self.check_details)
        changes = await self._steps.run(see)
        if changes and newest is not None:
            changes = tuple(without_unwanted(changes, newest.decision.backends))
        self._journal.health_changed(changes)

    @contextmanager
    def _logging_overrides(self) -> Iterator[None]:
        """Log the manual overrides that begin or end within this context."""
        before = self.decider.overrides
        yield
        self._journal.overrides_changed(before, self.decider.overrides)

    # --- decide ----------------------------------------------------------------------------------------------------

    async def _find_goal(self, now: float) -> Goal | None:
        outcome = await self._decide(now)
        if outcome is None:
            return None
        await self._certificates.prepare(outcome.revision.settings)
        return await self._commit(outcome, now)

    def _removes_by_maintenance(self, before: ServersByBackend) -> bool:
        """Return whether a server of `before` is about to leave by maintenance, where its manual state would last.

        Among many servers, a poll would delay the leave too much.
        """
        revision, served = self.rollout.last_good_or_candidate, self.decider.served
        if served is before or not revision.settings.policy.stable_addresses:
            return False
        if self.decider.server_count >= MIN_SERVERS:
            return False
        services = changed_keys(before, served) & before.keys() & revision.facts.keys()
        shrunk = (name for name in services if before[name].keys() - served.get(name, {}).keys())
        return any(name in revision.cookies or revision.facts[name].leaves_by_maintenance for name in shrunk)

    async def _decide(self, now: float) -> Outcome | None:
        """Return the desired state; None if too little is known yet, or the template fails with these members."""
        if self.decider.decision is None and not self._knows_enough(now):
            return None
        if self.decider.outcome is None:
            stored = self.config_updater.config_on_disk()
            self.decider.inherit_from_file(stored)
            self.follow_ups.returning.take_stored(stored or "")
        table = self.membership.table
        self._journal.members_changed(await self.decider.take_members(now))
        if has_gone_with_state(self.decider.overrides, table, self.membership.table):
            # An `enable server` from before the leave must not count as one for a server that is away.
            self.polls.request_now(self._clock())
            await self._poll_haproxy()
        if await self._update_services(now):
            self._journal.members_changed(await self.decider.take_members(now))  # tags for a new service count now
        with self._logging_overrides():
            self.observer.review_notes(self.rollout.last_good_or_candidate, self.decider.served)
        self.decider.review_away(now)
        self._steer(now)
        self.decider.unreachable = self.connect_checks.unreachable
        # Only a running HAProxy can try a candidate. One that is about to start gets what is known to work.
        revision = self.rollout.in_force(now) if self.haproxy.running else self.rollout.last_good_or_candidate
        try:
            return await self.decider.decide(revision, now)
        except TemplateError as error:
            if self.rollout.is_on_trial(revision):
                self.wake("rejection")  # the last good revision takes over at once
            self.config_updater.on_template_error(revision, error)
            return None

    async def _update_services(self, now: float) -> bool:
        """Return whether the services have changed."""
        catalog, members, served = self.catalog, self.membership.table, self.decider.served
        catalog.unauthorized = self.unauthorized.services
        catalog.in_maintenance = self.decider.in_maintenance
        catalog.note_health(served, self.haproxy.answering)
        has_changed = await catalog.update(members, served, now)
        while handover := self.heirs.first_passed(catalog.heirs(members)):
            catalog.hand_over(handover)
            has_changed |= await catalog.update(members, served, now)
        return has_changed

    def _may_reach(self, server: Server) -> bool:
        if (outcome := self.decider.outcome) is None:
            return False
        limits = self.rollout.last_good_or_candidate.settings.policy
        return AddressRules.of("", outcome.view, limits, self.membership.table).check(server) is None

    def _steer(self, now: float) -> None:
        """Take what deploys and watches ask for. A deploy depends on the health of servers, so that is polled often."""
        self.decider.steering = self._steering.steer(now)
        if self._steering.needs_fast_polls:
            self.polls.request_in_quiet(DEPLOY_POLL_S, self.haproxy.running, now)

    def _knows_enough(self, now: float) -> bool:
        """The first decision waits for both sides, so that it removes no server that HAProxy already runs."""
        has_members, has_haproxy = self.agent.snapshot is not None, self.haproxy.running is not None
        if has_members and (has_haproxy or self.decider.has_inherited or not self.config_updater.has_file):
            return True
        if not has_members and not has_haproxy and self.config_updater.has_file:
            return False  # nothing is known that could improve on the file
        return self.startup.has_waited_enough(now)

    async def _commit(self, outcome: Outcome, now: float) -> Goal:
        """Return the goal of the pass, and remember only what is proven: an edit on trial may yet be rejected."""
        goal = await self.decider.goal(outcome, now)
        if (proven := goal.proven) is not None:
            self.decider.commit(proven)
            self.connect_checks.update_from(proven)
            with self._logging_overrides():
                self.observer.note_desired(proven)
                for service, name in proven.view.forgotten:  # a manual state becomes a note only as its server goes
                    self.haproxy.manual.notes.end(member_of(name), (service,))
            removed = removed_services(self.membership.table, self.catalog.claims)
            self._certificates.want(proven.revision.settings, proven.revision.services, removed)
            self._deps.record(proven, now)
        await self._deps.guard_file.keep(self._written_off(goal))
        return goal

    def _written_off(self, goal: Goal) -> frozenset[ServerKey]:
        """Return the machines to store, also those of an edit on trial: it removes servers before it is proven."""
        guard, before, edited = self._guard, self.decider.decision, goal.outcome
        if not goal.is_on_trial or before is None:
            return guard.written_off
        return guard.written_off | guard.written_off_after(before, edited.decision, edited.table)

    # --- plan ------------------------------------------------------------------------------------------------------

    async def _plan(self, goal: Goal, now: float) -> Planned:
        running, before = self.haproxy.running, self.planner.planned
        if running is not None and not self.planner.knows_config_of(running):
            await self._learn_worker(goal.outcome, running)
        worker = WorkerState(
            running=running,
            refused=self.updater.refused_by(running.pid) if running else {},
            by_reload=self.updater.prefers_reload,
            silence=self.observer.silence.reason,
            certificate=self._certificates.reason_to_reload(running.pid) if running else "",
            polled_at=self.observer.polled_at,
            lost_checks=self.overdue.take_lost(),
            first_checks=self.first_checks.results(),
        )
        if not worker.by_reload:  # a reload can only set the configured weights
            goal = await self._weigh(goal, now)
            self._follow_weights(now)
        planned = await self._steps.run(partial(self.planner.plan, goal, worker, now))
        self._journal.planned(planned.plan)
        log_not_applied(before, planned)
        has_cause = worker.certificate or worker.lost_checks
        if planned.plan is not None and self.planner.is_drift(planned, goal.outcome.desired) and not has_cause:
            log_drift(planned.plan)
        return planned

    async def _learn_worker(self, outcome: Outcome, running: Running) -> None:
        """Find the configuration and the map of a worker that this process has not started."""
        on_disk, good = self.config_updater.config_on_disk(), self.config_updater.last_good_config()
        learn = partial(self.planner.learn_config, outcome.desired, running, on_disk=on_disk, good=good)
        await self._steps.run(learn, sum(map(len, running.backends.values())))
        path = outcome.revision.settings.proxy.hosts_file
        self.planner.learn_map(await read_routes(self._deps.runtime, path, outcome.text))

    async def _weigh(self, goal: Goal, now: float) -> Goal:
        """Return the goal with effective weights. An edit with a fallback gets a preview, which leaves no trace."""
        weighting = self.weighting
        if goal.fallback is None:
            return replace(goal, outcome=await self._steps.run(partial(weighting.advance, goal.outcome, now)))
        edited = await self._steps.run(partial(weighting.preview, goal.outcome, now))
        return replace(goal, outcome=edited, fallback=weighting.advance(goal.fallback, now))

    def _follow_weights(self, now: float) -> None:
        """Log how the weights have changed, and schedule the polls that they depend on."""
        weighting = self.weighting
        weighting.log_changes()
        self.observer.note_parked(weighting.parked)
        if now < weighting.watch_until:
            self.polls.request_within(WATCH_EVERY_S, self._clock())
        elif (within_s := weighting.next_poll_s(now)) is not None:
            self.polls.request_in_quiet(within_s, self.haproxy.running, self._clock())

    # --- apply -----------------------------------------------------------------------------------------------------

    def _follow_first_checks(self, planned: Planned, goal: Goal) -> None:
        """Begin the first checks that the step of this pass waits for. An edit on trial has none."""
        step = planned.meanwhile if isinstance(planned.plan, Reload) else planned.plan
        waits = step.waits if isinstance(step, Runtime | Reload) else ()
        self.first_checks.follow(waits, goal.proven or goal.outcome)

    async def _apply(self, planned: Planned, goal: Goal) -> None:
        plan, outcome, config_updater = planned.plan, goal.outcome, self.config_updater
        if isinstance(plan, Reload):
            await self._work_toward_reload(plan, planned.meanwhile, goal)
            return
        config_updater.cancel_reload()
        if plan is None:  # HAProxy is away, and will start from the file
            has_servers = self.decider.has_inherited or any(outcome.decision.lines.values())
            if has_servers or not (config_updater.has_file or self.startup.awaits_servers(self._clock())):
                await config_updater.write_now(outcome)
                if self.haproxy.reachability.may_still_start(self._clock()):
                    self.polls.request_within(STARTING_POLL_S, self._clock())
        elif isinstance(plan, Nothing):
            await self._on_converged(planned, outcome)
            await config_updater.write_soon(outcome)
            if not planned.lines:  # otherwise HAProxy runs without some lines, which are thus unproven
                config_updater.keep_as_good(outcome.desired)
        elif plan.actions and not await config_updater.validate(outcome):  # a rejected edit must leave no trace
            self.wake("rejection")
        else:
            await self._update_servers(plan, outcome.desired)
            if is_settled(plan, self.planner.transitions.slow_first_checks(self._clock())):
                await self._on_converged(planned, outcome)
            if not goal.is_on_trial:
                await config_updater.write_soon(outcome)

    async def _update_servers(self, step: Runtime | Reload, desired: Desired) -> None:
        """Send the step's runtime commands, read the result back, and schedule the next step."""
        running, actions = self.haproxy.running, step.actions
        partial_query = self.polls.servers_after(running, actions, step.waits)
        if running is None or not actions:
            if not _only_awaits_own_checks(step):  # these wake the loop, and a poll would delay their servers
                self.polls.request(self._clock())
            return
        sent_at = self._clock()
        try:
            done, after = await self.updater.apply(actions, running, self.observer.query, partial_query)
        except ProxyError as error:
            self.observer.forget()  # any number of the commands may have run
            self.polls.request_now(self._clock())
            rereads = "the daemon reads again what HAProxy runs"
            effect = "HAProxy is reloaded instead" if self.updater.prefers_reload else rereads
            log.error("runtime.failed", error=str(error), effect=effect)
            return
        self.observer.note_actions(done, running.pid)
        with self._logging_overrides():
            await self.observer.see(after, sent_at)
            if self.rollout.last_good_or_candidate.settings.policy.stable_addresses:
                self.observer.note_late_overrides(done, running, after)
        if not done:
            self.polls.request(self._clock())
            return
        self.planner.note_actions(done, desired, self._clock())
        if self.weighting.are_trials(done):
            self._journal.checks_switched(done)
        else:
            self._journal.servers_changed(done, step.waits, running.pid)
        if done == actions and _only_awaits_first_checks(done, after):
            self.polls.request_for_checks(self._clock())
        else:
            self.polls.expect_effect()
            self.wakeup.set()

    async def _work_toward_reload(self, plan: Reload, step: Plan, goal: Goal) -> None:
        """Reload once that is due, which may take minutes. Until then, `step` keeps the last good revision current."""
        outcome, proven = goal.outcome, goal.proven
        is_first = not self.startup.is_complete and self.agent.snapshot is not None
        at_once = is_first or self.rollout.goes_back
        self.config_updater.request_reload(outcome.desired, at_once=at_once, quiet_s=self._quiet_s())
        if proven is not None and (running := self.haproxy.running) is not None:
            if isinstance(step, Runtime | Reload) and (step.actions or step.waits):
                await self._update_servers(step, proven.desired)
            if self.rollout.last_good is not None and is_of_revision(proven.desired.structure, running.structure):
                await self.config_updater.write_soon(proven)
        if await self.config_updater.ready_to_reload(plan):
            await self._reload(plan, outcome)
        elif not self.observer.silence.has_lost_socket:  # that reload begins with another text
            self.config_updater.check_ahead(outcome)

    async def _reload_same_text(self, applied: Plan | None, goal: Goal) -> None:
        """Reload for a changed file, on request or as a follow-up, if that is due and the pass had nothing to send."""
        has_sent_nothing = isinstance(applied, Nothing) or (isinstance(applied, Runtime) and not applied.actions)
        is_idle = has_sent_nothing and not goal.is_on_trial
        if plan := await self.file_reloads.next_reload(self.haproxy.running, is_idle=is_idle):
            self._journal.begin("file")
            self._journal.planned(plan)
            await self._reload(plan, goal.outcome)
            self.file_reloads.finish()
        elif plan := await self.follow_ups.next_reload(self.haproxy.running, is_idle=is_idle):
            self._journal.begin("reload")
            self._journal.planned(plan)
            await self._reload(plan, goal.outcome)
            self.follow_ups.finish()

    def _quiet_s(self) -> float:
        """Return the time spent on the change of this pass; 0 if another change may have arrived meanwhile."""
        if self.wakeup.is_set() or self._edits.are_under_way:
            return 0.0
        return self._clock() - self._inputs_read_at

    async def _reload(self, plan: Reload, outcome: Outcome) -> None:
        trace = self._journal.detach_trace()
        self.planner.expect_new_worker()
        self._deps.installer.members = outcome.desired.contents.options if outcome.desired.contents else ()
        detour = None
        if self.observer.silence.has_lost_socket:
            detour = await self._deps.renderer.configuration(outcome.revision, outcome.detour_variables())
        try:
            applied = await self.config_updater.reload(outcome, plan, detour, self.follow_ups.returning.keys)
        except ReloadPostponed:
            self._journal.resume_trace(trace)
            return
        if applied is None:
            self._journal.resume_trace(trace)
            self.updater.on_reload_failed()
            self.polls.request_now(self._clock())
            self.wake("failure")
            return
        self.updater.on_reloaded()
        mismatch = await self._read_back(applied, outcome)
        self.config_updater.finish_reload(outcome, plan, mismatch)
        if not mismatch:
            self._journal.reloaded(trace, plan, applied)
            await self._prove(outcome)
        self.wake("reload")

    async def _read_back(self, applied: Applied, outcome: Outcome) -> str:
        """Take the old worker's last overrides, and return how the new worker differs from what it should run."""
        pid, members = applied.proof.worker_pid, len(outcome.table.entries)
        if applied.last_state.backends is not None:
            with self._logging_overrides():
                await self._steps.run(partial(self.observer.see_last, applied.last_state.backends), members)
        with self._logging_overrides():
            await self.observer.wait_for_worker(pid, 2 * outcome.revision.settings.proxy.socket_timeout_s)
        compare = partial(self.planner.note_reload, outcome.desired, pid, self.haproxy.running)
        return await self._steps.run(compare, members)

    async def _on_converged(self, planned: Planned, outcome: Outcome) -> None:
        """HAProxy runs the desired state, apart from servers that still drain or whose first check is slow."""
        self._journal.end_trace()
        if planned.futile:
            return  # a reload has failed to make HAProxy run this configuration, so nothing is proven
        await self._prove(outcome)
        if not self.startup.is_complete and self.agent.snapshot is not None and self.haproxy.running is not None:
            self.startup.is_complete = True
            self._notifier.ready()
            after_s = round(self._clock() - self.startup.began_at, 3)
            log.info("daemon.ready", servers=self.decider.server_count, after_s=after_s)
            table = self.membership.table  # that of the outcome may be an earlier, equal one
            await self._steps.run(partial(_indexes_of, table, outcome), len(table.entries))

    async def _prove(self, outcome: Outcome) -> None:
        if outcome.revision != self.rollout.last_good:
            self.rollout.prove(outcome.revision, self._clock())
            self.decider.commit(outcome)
        await self._deps.good_template.keep(outcome.revision.template)
        await self._deps.good_overrides.keep(outcome.revision.settings.overrides)

    # --- running and stopping --------------------------------------------------------------------------------------

    async def run(self, stop: asyncio.Event) -> None:
        """Reconcile until `stop` is set; then finish the pass, and leave HAProxy able to go on alone."""
        stopped = asyncio.create_task(stop.wait(), name="stop")
        stopped.add_done_callback(lambda _: self.wakeup.set())
        try:
            while not stop.is_set():
                self._pass_began_at = self._clock()
                self.version += 1
                idle_s = await self._reconcile_guarded(stopped)
                self._pass_began_at = None
                self.version += 1
                await self._sleep(idle_s)
            self._notifier.stopping()
            await self.hand_over()
            await self.flush()
        finally:
            stopped.cancel()
            self.overdue.close()
            self.heirs.close()
            self.first_checks.cancel()
            self.connect_checks.close()
            await self.config_updater.close()

    async def _reconcile_guarded(self, stopped: asyncio.Task[bool]) -> float:
        """Make a pass, and return the seconds until the next. A bug must not end the daemon: a new poll may heal it."""
        try:
            await self.reconcile()
            self._edits.note_verdict()
            self._notifier.status(self._status_line)
            return self.seconds_to_next_pass()
        except Exception:
            log.exception("reconcile.failed", effect="the daemon reads again what HAProxy runs")
            self._journal.metrics.pass_failed()
            self.observer.forget()
            self.config_updater.on_bug()
            await asyncio.wait({stopped}, timeout=AFTER_BUG_S)
            return 0.0

    def seconds_to_next_pass(self) -> float:
        now, decision = self._clock(), self.decider.decision
        deadlines = decision.review_at if decision else None, self._stale_at, self.startup.first_file_at
        times = [self.polls.due_at, *(at for at in deadlines if at is not None and at > now)]
        reloads = self.config_updater.due_at, self.file_reloads.due_at, self.follow_ups.due_at
        times += (at for at in reloads if at is not None)
        return max(0.0, min(times) - now)

    async def _sleep(self, max_s: float) -> None:
        if self.wakeup.is_set():
            await asyncio.sleep(0)  # back-to-back passes must not starve the other tasks
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(max_s):
                await self.wakeup.wait()

    async def hand_over(self) -> None:
        """Undo what HAProxy could not recover from without the daemon: disabled checks and lowered weights."""
        if not self.weighting.weights:
            return
        try:
            async with asyncio.timeout(HAND_OVER_WITHIN_S):
                running = await self.observer.poll(HAND_OVER_WITHIN_S)
                if running is not None and (actions := tuple(self.weighting.handover(running, self._clock()))):
                    done, _ = await self.updater.apply(actions, running, self.observer.query)
                    self._journal.servers_changed(done, (), running.pid)
        except (ProxyError, TimeoutError) as error:
            effect = "lowered weights and ignored checks may stay until the daemon runs again"
            log.error("runtime.failed", error=str(error) or "HAProxy did not respond in time", effect=effect)

    async def flush(self) -> None:
        """Write what the file still lacks: HAProxy may be restarted next."""
        await self.config_updater.wait_for_file()
        outcome = self.decider.outcome
        if outcome is None or not self.config_updater.is_write_pending:
            return
        goal = await self.decider.goal(outcome, self._clock())
        if goal.proven is not None:
            await self.config_updater.write_now(goal.proven, is_last_chance=True)

    # --- for the rest of the daemon --------------------------------------------------------------------------------

    def wake(self, trigger: Word) -> None:
        self._journal.wake(trigger)
        self.wakeup.set()

    def reread(self) -> None:
        """Read settings and template again, even rejected ones: what they lacked may exist now."""
        self._must_reread = True
        self._certificates.retry()
        self.wake("file")

    def request_reload(self, *, is_forced: bool) -> None:
        self.file_reloads.request(is_forced=is_forced)
        self.wake("operator")

    def end_notes(self, name: str, services: Collection[str] = ()) -> bool:
        """End the manual states that only notes hold for a member or node. Returns whether it had any."""
        with self._logging_overrides():
            has_ended = self.haproxy.manual.notes.end(name, services)
        self.wake("operator")
        return has_ended

    def forget_machine(self, name: str) -> bool:
        """Remove the servers and the manual states of a machine that is away. Returns whether it had any."""
        enabled = self.haproxy.manual.away.enabled
        had_servers = self._guard.forget(name, self.decider.served, self.membership.table, enabled)
        had_notes = self.end_notes(name)
        return had_servers or had_notes

    def forget_dead_servers(self, service: str) -> None:
        """Remove the servers of a service if each is down and its member is away, so that `forget` can end it."""
        self._guard.forget_dead(service, self.decider.served.get(service, {}), self.membership.table)

    def override_guard(self) -> None:
        self.decider.override_guard()
        self.wake("operator")

    @property
    def watchers(self) -> tuple[Callable[[], Coroutine[Any, Any, None]], ...]:
        """The tasks that wake the loop when one of its inputs changes. Each runs until it is cancelled."""
        wake = partial(self.wake, "file")
        return partial(self._edits.run, wake), partial(self.file_reloads.run, wake), *self.weighting.watchers

    @property
    def is_alive(self) -> bool:
        """False once a pass has outlasted all of its timeouts together."""
        if self._pass_began_at is None:
            return True
        proxy = self.rollout.newest.settings.proxy
        max_s = 2 * proxy.validate_timeout_s + proxy.reload_timeout_s + MAX_REQUESTS_PER_PASS * proxy.socket_timeout_s
        return self._clock() < self._pass_began_at + max_s

    @property
    def _status_line(self) -> str:
        errors = {
            "Serf": self.agent.reachability.error,
            "HAProxy": self.haproxy.reachability.error,
            "edit": self.rollout.error,
            "apply": self.config_updater.error,
        }
        problems = (f"{side}: {error.splitlines()[0]}" for side, error in errors.items() if error)
        return "; ".join((f"{self.decider.server_count} servers", *problems))

    @property
    def check_details(self) -> CheckDetails:
        facts = self.rollout.last_good_or_candidate.facts
        members = self.membership.table.entries
        contents = self.decider.outcome.desired.contents if self.decider.outcome else None
        statuses, options = self.observer.check_statuses, contents.options if contents else {}
        return CheckDetails(facts, statuses, self.overdue.out, members, self.catalog.claims, options)

    @property
    def _stale_at(self) -> float | None:
        return self.agent.stale_at(self.rollout.last_good_or_candidate.settings.policy.stale_after_s)


def _indexes_of(table: Table, outcome: Outcome) -> tuple[object, ...]:
    """Build the cached indexes that incremental decisions update. Otherwise the first change would wait for that."""
    return table.alive_at, outcome.decision.taken


def _only_awaits_own_checks(step: Runtime | Reload) -> bool:
    return bool(step.waits) and all(wait.what == OWN_CHECK for wait in step.waits)


def _only_awaits_first_checks(done: Iterable[Action], running: Running) -> bool:
    """True if all actions added servers that are still unchecked: the next step then depends on a later poll."""
    return all(
        isinstance(action, AddServer)
        and not action.has_passed
        and (server := running.backends.get(action.service, {}).get(action.name)) is not None
        and not server.checked
        for action in done
    )


class Startup:
    """The bounded waits of a daemon that has just started."""

    def __init__(self, agent: AgentState, rollout: EditRollout, now: float) -> None:
        self.began_at = now
        self.is_complete = False
        """Whether HAProxy has converged once on the agent's members."""
        self.first_file_at: float | None = None
        """When the first file is written even without servers; None unless it is being held back."""
        self._agent = agent
        self._rollout = rollout
        self._decide_at: float | None = None
        self._has_logged = False

    def has_waited_enough(self, now: float) -> bool:
        """Return whether to give up on the side that is still missing. The first call starts the wait."""
        if self._decide_at is None:
            self._decide_at = now + BEGIN_WITHIN_S
        return now >= self._decide_at

    def awaits_servers(self, now: float) -> bool:
        """Return whether to hold back a first file without servers: a new agent lists only itself until it joins."""
        agent, seeds = self._agent, self._rollout.last_good_or_candidate.settings.serf.seeds
        if agent.snapshot is not None and agent.snapshot.expects_no_server:
            self.first_file_at = None
            return False
        expects_members = agent.snapshot is not None and (agent.joins or seeds or len(agent.snapshot.records) > 1)
        until = self.began_at + BEGIN_WITHIN_S
        if not expects_members:
            until = min(until, agent.reachability.since + LOG_WITHIN_S)
        self.first_file_at = until if now < until else None
        if now < until and expects_members and not self._has_logged:
            self._has_logged = True
            log.info(
                "config_file.postponed",
                max_s=round(until - now, 3),
                effect="HAProxy starts with the first server: without one it would answer each request with 503",
            )
        return now < until
