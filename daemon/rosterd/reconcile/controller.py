"""The loop: observe, decide, plan, act.

Each turn looks at what is (the agent's last reply, what HAProxy runs, the file on disk), decides what should be, and
acts on the difference. Rules:

- Level, not edge: a wake-up carries no data, only a word for the log. What was missed is found by looking again.
- Nothing is decided before there is something to decide with: a daemon that starts beside a running HAProxy inherits
  its servers first, and a file that is there is left alone until then.
- The one `except Exception` of the project is here: it logs, forgets what it believed of HAProxy, and looks again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

import structlog

from rosterd.certificates.keeper import CertificateKeeper
from rosterd.config.edits import Edits
from rosterd.config.rollout import LOOK_EVERY_S, Probation, Rollout
from rosterd.errors import ProxyError, TemplateError
from rosterd.reconcile.attempts import Attempts
from rosterd.reconcile.decider import Decider
from rosterd.reconcile.decision_events import log_staleness
from rosterd.reconcile.executor import Executor
from rosterd.reconcile.file_sync import FileSync
from rosterd.reconcile.first_file import BEGIN_WITHIN_S
from rosterd.reconcile.health import CheckDetails, HealthHistory, without_unwanted
from rosterd.reconcile.inbox import Inbox
from rosterd.reconcile.journal import Journal, log_drift, log_not_applied
from rosterd.reconcile.observer import Observer, PollSchedule
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.planning.planner import Planned, Planner, WorkerState
from rosterd.reconcile.reloader import Reloader
from rosterd.reconcile.runtime_updater import RuntimeUpdater
from rosterd.reconcile.state import AgentState, HAProxyState
from rosterd.reconcile.wakeup import Wakeup
from rosterd.reconcile.weighting import Weighting
from rosterd.system.event_loop import LongSteps
from rosterd.system.sd_notify import Notifier

log = structlog.get_logger(__name__)

MAX_ANSWERS_OF_A_TURN = 20
"""Answers of HAProxy that a turn waits for, at most."""

WATCH_EVERY_S = 0.05
"""How often HAProxy is read when the checks of a service may be about to fail on all of its servers."""

HAND_OVER_WITHIN_S = 1.5
"""How much of the time for a graceful stop may be spent on HAProxy's weights and checks."""

AFTER_BUG_S = 1.0
"""How long the loop rests after an exception that is a bug."""


@dataclass(slots=True, kw_only=True, eq=False)
class Controller:
    """Keeps HAProxy in step with the cluster, turn by turn.

    `clock` is monotonic seconds. `record` takes the decision that is in force, with its time.
    """

    clock: Callable[[], float]
    agent: AgentState
    haproxy: HAProxyState
    health: HealthHistory
    rollout: Rollout
    probation: Probation
    inbox: Inbox
    wakeup: Wakeup
    edits: Edits
    certificates: CertificateKeeper
    observer: Observer
    next_look: PollSchedule
    decider: Decider
    weighting: Weighting
    planner: Planner
    steps: LongSteps
    executor: Executor
    attempts: Attempts
    updater: RuntimeUpdater
    reloader: Reloader
    file_sync: FileSync
    journal: Journal
    notifier: Notifier
    record: Callable[[Outcome, float], None]
    version: int = field(default=0, init=False)
    """A number that differs once a turn has begun or ended: the state that is reported may have changed."""
    _is_stale: bool = field(default=False, init=False)
    _begin_at: float | None = field(default=None, init=False)
    _turn_since: float | None = field(default=None, init=False)

    def turns(self) -> bool:
        """Return whether the loop goes on: it rests, or its turn has not exceeded the sum of all deadlines."""
        if self._turn_since is None:
            return True
        proxy = self.rollout.newest.settings.proxy
        max_s = 2 * proxy.validate_timeout_s + proxy.reload_timeout_s + MAX_ANSWERS_OF_A_TURN * proxy.socket_timeout_s
        return self.clock() < self._turn_since + max_s

    async def run(self, stop: asyncio.Event) -> None:
        """Turn until `stop` is set; the turn that is under way then is finished."""
        stopped = asyncio.create_task(stop.wait(), name="stop")
        stopped.add_done_callback(lambda _: self.wakeup.set_again())
        try:
            while not stop.is_set():
                self._turn_since = self.clock()
                self.version += 1
                wait_s = await self._guarded_turn(stopped)
                self._turn_since = None
                self.version += 1
                await self.wakeup.wait(wait_s)
            self.notifier.stopping()
            await self.hand_over()
            await self.executor.flush_on_stop()
        finally:
            stopped.cancel()
            await self.file_sync.end()

    async def hand_over(self) -> None:
        """Undo what HAProxy could not recover from without the daemon: checks that are off, and lowered weights."""
        if not self.weighting.weights:
            return
        try:
            async with asyncio.timeout(HAND_OVER_WITHIN_S):
                running = await self.observer.look(HAND_OVER_WITHIN_S)
                if running is not None and (actions := tuple(self.weighting.handover(running, self.clock()))):
                    done, _ = await self.updater.carry_out(actions, running, self.observer.question)
                    self.journal.servers_changed(done, (), running.pid)
        except (ProxyError, TimeoutError) as error:
            effect = "lowered weights and ignored checks may stay until the daemon runs again"
            log.error("runtime.failed", error=str(error) or "HAProxy did not respond in time", effect=effect)

    async def _guarded_turn(self, stopped: asyncio.Task[bool]) -> float:
        """Make one turn, and return in how many seconds the next one is due.

        A bug must not end the daemon, and looking again may heal what it met.
        """
        try:
            await self.turn()
            self.edits.note_verdict()
            self.notifier.status(self._status)
            return self.seconds_to_next()
        except Exception:
            log.exception("reconcile.failed", effect="the daemon reads again what HAProxy runs")
            self.journal.metrics.turn_failed()
            self.observer.forget()
            self.attempts.on_unknown_error()
            self.reloader.cancel()
            await asyncio.wait({stopped}, timeout=AFTER_BUG_S)
            return 0.0

    def seconds_to_next(self) -> float:
        """Return when the next turn is due by itself, in seconds from now."""
        now, decision = self.clock(), self.decider.decision
        review_at = decision.review_at if decision else None
        times = (review_at, self.rollout.retry_at, self._stale_at, self.executor.first_file.due_at)
        later = (time for time in times if time is not None and time > now)
        owners = (self.next_look.due_at, self.reloader.due_at, self.file_sync.due_at)
        due = (due_at for due_at in owners if due_at is not None)
        return max(0.0, min((*due, *later)) - now)

    @property
    def _status(self) -> str:
        """The number of servers and what is wrong, as one line for the service manager."""
        servers = sum(len(lines) for lines in self.decider.served.values())
        problems = {
            "Serf": self.agent.reachability.error,
            "HAProxy": self.haproxy.reachability.error,
            "edit": self.rollout.error,
            "apply": self.attempts.error,
        }
        found = "; ".join(f"{side}: {error.splitlines()[0]}" for side, error in problems.items() if error)
        return f"{servers} servers{'; ' if found else ''}{found}"

    # --- a turn: observe, decide, plan, act ------------------------------------------------------------------------

    async def turn(self) -> None:
        """Make one turn."""
        self.wakeup.clear()
        self.journal.turn()
        await self._observe()
        now = self.clock()
        await self._note_health(now)
        outcome = await self._decide(now) if self._may_decide(now) else None
        if outcome is None:
            self.reloader.cancel()
            return
        await self.certificates.prepare(outcome.blueprint.settings)
        proven = await self.decider.proven(outcome, now)
        if proven is not None:
            self.decider.commit(proven)
            self.observer.note_desired(proven)
            self.record(proven, now)
        planned = await self._plan(outcome, proven, now)
        await self.executor.act(planned, outcome, proven)

    async def _observe(self) -> None:
        """Look at HAProxy when that is due, at the operator's files, and at the age of the agent's newest reply."""
        if self.clock() >= self.next_look.due_at:
            await self._look()
        self._take_edits()
        now, stale_at, was_stale = self.clock(), self._stale_at, self._is_stale
        self._is_stale = stale_at is not None and now >= stale_at
        if self._is_stale is not was_stale:
            log_staleness(self.agent.reachability, now)

    async def _look(self) -> None:
        """Read what HAProxy runs."""
        before = self.decider.by_hand
        interval_s = self.rollout.newest.settings.proxy.observe_interval_s
        running = await self.observer.look(min(interval_s, LOOK_EVERY_S) if self.probation.replaced else interval_s)
        if running is not None:
            self.probation.note_alive(self.clock())
        elif self.observer.has_ended and (replaced := self.probation.note_end(self.clock())):
            await self.attempts.on_short_lives(replaced, self.file_sync.text_on_disk())
        found = running or self.observer.relayed
        if found is None:
            return
        self.journal.manual_states_changed(before, self.decider.by_hand)
        if self.observer.was_away:
            self.attempts.on_haproxy_back()
        await self.decider.inherit(found, self.clock())

    async def _note_health(self, now: float) -> None:
        """Note which of the wanted servers are up; that is open while HAProxy does not answer."""
        running, decision = self.haproxy.running, self.decider.decision
        if running is not None and decision is not None:
            tried = {service: each.panic_mode.tried for service, each in self.weighting.weights.items()}
            details = CheckDetails(self.rollout.last_good_or_candidate.check_requests, self.observer.check_statuses)
            changes = await self.steps.run(partial(self.health.see, running, decision.backends, now, tried, details))
            if changes and self.decider.outcome is not None:
                changes = tuple(without_unwanted(changes, self.decider.outcome.decision.backends))
            self.journal.health_changed(changes)

    def _take_edits(self) -> None:
        """Take what was edited, or what the operator asks to be read again."""
        if self.inbox.take_reread():
            if self.executor.complete:
                self.notifier.reloading()
            self.edits.read_anyway()
            self.attempts.on_candidate()
        if self.edits.take(self.decider.table):
            self.journal.begin("file")
            self.attempts.on_candidate()
        if self.executor.complete and not self.edits.are_under_way:
            self.notifier.ready()

    def _may_decide(self, now: float) -> bool:
        """Return whether enough is known to begin: both sides, or a reason to go on without one of them."""
        has_reply, is_seen = self.agent.snapshot is not None, self.haproxy.running is not None
        if self.decider.decision is not None or (has_reply and is_seen):
            return True
        if has_reply and (self.decider.has_inherited or not self.file_sync.has_file):
            return True  # its servers are known by its master's word, or it needs the file to start
        if not has_reply and not is_seen and self.file_sync.has_file:
            return False  # nothing is known that could be better than the file
        if self._begin_at is None:
            self._begin_at = now + BEGIN_WITHIN_S
        return now >= self._begin_at

    async def _decide(self, now: float) -> Outcome | None:
        """Return the desired state by the members of now; None where the template fails with them."""
        if self.decider.outcome is None:
            self.decider.inherit_check_intervals(self.file_sync.text_on_disk())
        self.journal.members_changed(await self.decider.take_members(now))
        # A candidate is tried on a HAProxy that runs; one that is to start gets what is known to work.
        blueprint = self.rollout.in_force(now) if self.haproxy.running else self.rollout.last_good_or_candidate
        try:
            return await self.decider.decide(blueprint, now)
        except TemplateError as error:
            if self.rollout.is_on_trial(blueprint):
                self.wakeup.set("rejection")  # the good one goes on at once; without one we try again later
            self.attempts.on_template_error(blueprint, error)
            return None

    async def _plan(self, outcome: Outcome, proven: Outcome | None, now: float) -> Planned:
        """Compare what is desired with what HAProxy runs, and log what became of the difference."""
        running, before = self.haproxy.running, self.planner.planned
        if running is not None and not self.planner.knows_text_of(running):
            on_disk, good = self.file_sync.text_on_disk(), self.file_sync.good_text()
            learn = partial(self.planner.learn_text, outcome.desired, running, on_disk=on_disk, good=good)
            await self.steps.run(learn, sum(map(len, running.backends.values())))
        worker = WorkerState(
            running=running,
            refused=self.updater.refused_by(running.pid) if running else {},
            by_reload=self.updater.prefers_reload,
            silence=self.observer.silence.reason,
            certificate=self.certificates.reason_to_reload(running.pid) if running else "",
            looked_at=self.observer.looked_at,
            answer_s=self.observer.answer_s,
        )
        if not worker.by_reload:  # a reload gives the weights of the text
            outcome, proven = await self._weighted(outcome, proven, now)
        planned = await self.steps.run(partial(self.planner.plan, outcome, proven, worker, now))
        self.journal.planned(planned.plan)
        log_not_applied(before, planned)
        if planned.plan is not None and self.planner.is_drift(planned, outcome.desired) and not worker.certificate:
            log_drift(planned.plan)
        return planned

    async def _weighted(self, outcome: Outcome, proven: Outcome | None, now: float) -> tuple[Outcome, Outcome | None]:
        """Apply effective weights to the candidate and to the last good state, which are usually one."""
        weighting, is_candidate = self.weighting, proven is not None and proven is not outcome
        found = await self.steps.run(partial(weighting.applied, outcome, now, is_candidate=is_candidate))
        if proven is not None:
            proven = weighting.applied(proven, now) if is_candidate else found
        weighting.log_changes()
        self.observer.note_parked(weighting.parked)
        if now < weighting.watch_until:
            self.next_look.request_within(WATCH_EVERY_S, self.clock())
        elif (quiet_s := weighting.next_poll_s(now)) is not None:
            self.next_look.request_in_quiet(quiet_s, self.haproxy.running, self.clock())
        return found, proven

    @property
    def _stale_at(self) -> float | None:
        return self.agent.stale_at(self.rollout.last_good_or_candidate.settings.policy.stale_after_s)
