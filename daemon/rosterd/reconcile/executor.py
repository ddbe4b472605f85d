"""Acting on a plan: runtime changes, a reload, the file. The counterpart of the pure planner.

Rules:

- What HAProxy does not run yet is not called good: a blueprint (settings and template) has to prove itself.
- Nothing is changed at run time for an edit of which `haproxy -c` refuses the text.
- While a reload waits, what can be changed at run time is changed all the same, by proven settings and template.
- After each action HAProxy is looked at again: what it runs counts, and not what it was asked to do.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

import structlog

from rosterd.config.last_good import GoodTemplate
from rosterd.config.renderer import IncrementalRenderer
from rosterd.config.revision import ConfigRevision, is_of_blueprint
from rosterd.config.rollout import Probation, Rollout
from rosterd.errors import ProxyError, ReloadFailed
from rosterd.model import Action, AddServer, Desired, Nothing, Plan, Reload, Running, Runtime, Wait
from rosterd.proxy.installer import Applied
from rosterd.reconcile.decider import Decider
from rosterd.reconcile.file_sync import FileSync
from rosterd.reconcile.first_file import FirstFile
from rosterd.reconcile.journal import Journal
from rosterd.reconcile.observer import Observer, PollSchedule
from rosterd.reconcile.planning.diff import is_settled
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.planning.planner import Planned, Planner
from rosterd.reconcile.reloader import Postponed, Reloader
from rosterd.reconcile.runtime_updater import RuntimeUpdater
from rosterd.reconcile.state import AgentState, HAProxyState
from rosterd.reconcile.wakeup import Wakeup
from rosterd.reconcile.weighting import Weighting
from rosterd.system.event_loop import LongSteps
from rosterd.telemetry.trace import Trace

log = structlog.get_logger(__name__)


class ServiceManager(Protocol):
    """The part of the service manager's protocol that says when the daemon is ready."""

    def ready(self) -> None:
        """Report that the first complete state is in force."""


@dataclass(slots=True, kw_only=True, eq=False)
class Executor:
    """Carries out one plan after the other. `clock` is monotonic seconds."""

    clock: Callable[[], float]
    agent: AgentState
    haproxy: HAProxyState
    rollout: Rollout
    probation: Probation
    renderer: IncrementalRenderer
    good_template: GoodTemplate
    observer: Observer
    next_look: PollSchedule
    decider: Decider
    weighting: Weighting
    planner: Planner
    updater: RuntimeUpdater
    steps: LongSteps
    reloader: Reloader
    file_sync: FileSync
    first_file: FirstFile
    journal: Journal
    wakeup: Wakeup
    service_manager: ServiceManager
    started_at: float = field(init=False)
    complete: bool = field(default=False, init=False)
    """True once a first complete state is in force."""
    _accepted: ConfigRevision | None = field(default=None, init=False)
    """The last candidate of which `haproxy -c` has accepted the text."""

    def __post_init__(self) -> None:
        """Note the start."""
        self.started_at = self.clock()

    async def act(self, planned: Planned, outcome: Outcome, proven: Outcome | None) -> None:
        """Carry out the plan for `outcome`.

        `proven` is the desired state by proven settings and template: `outcome` itself, unless that is a candidate's.
        """
        match planned.plan:
            case Reload() as plan:
                await self._toward_reload(plan, planned.meanwhile, outcome, proven)
            case Runtime(actions, waits) as plan:
                self.reloader.cancel()
                if actions and not await self._may_begin(outcome):
                    return
                await self._change(actions, waits, outcome.desired)
                if is_settled(plan):
                    await self._on_converged(planned, outcome)
                if proven is outcome:
                    await self.file_sync.follow_in_time(outcome)
            case Nothing():
                await self._on_converged(planned, outcome)
                await self.file_sync.follow_in_time(outcome)
                if not planned.lines:  # HAProxy may run without some lines of the text: then it is not a good one
                    self.file_sync.keep_as_good(outcome.desired)
            case None:
                self.reloader.cancel()
                has_servers = self.decider.has_inherited or any(outcome.decision.lines.values())
                if has_servers or not (self.file_sync.has_file or self.first_file.awaits_servers()):
                    await self.file_sync.follow(outcome)

    async def flush_on_stop(self) -> None:
        """Write what the file still lacks: the end of HAProxy may follow, and then its start from the file."""
        await self.file_sync.settle()
        outcome = self.decider.outcome
        if outcome is None or not self.file_sync.is_pending:
            return
        proven = await self.decider.proven(outcome, self.clock())
        if proven is not None:
            await self.file_sync.follow_on_stop(proven)

    async def _may_begin(self, outcome: Outcome) -> bool:
        """Return whether changes at run time may begin: those for an edit could not be undone without a trace."""
        blueprint = outcome.blueprint
        if not self.rollout.is_on_trial(blueprint) or blueprint == self._accepted:
            return True
        if not await self.file_sync.is_accepted(outcome):
            self.wakeup.set("rejection")
            return False
        self._accepted = blueprint
        return True

    async def _toward_reload(self, plan: Reload, meanwhile: Plan, outcome: Outcome, proven: Outcome | None) -> None:
        """Request the reload, do meanwhile what needs none, and reload when it is due."""
        is_first = not self.complete and self.agent.snapshot is not None
        if self.rollout.goes_back or is_first:
            self.reloader.request_now(outcome.desired)
        else:
            self.reloader.request(outcome.desired)
        if proven is not None:
            await self._meanwhile(proven, meanwhile)
        if self.reloader.is_due:
            await self._reload(outcome, plan)

    async def _meanwhile(self, proven: Outcome, step: Plan) -> None:
        """Do what need not wait for the reload, by what is proven: nothing is done for a candidate before that."""
        running = self.haproxy.running
        if running is None:
            return
        if isinstance(step, Runtime | Reload) and (step.actions or step.waits):
            await self._change(step.actions, step.waits, proven.desired)
        if self.rollout.last_good is not None and is_of_blueprint(proven.desired.structure, running.structure):
            await self.file_sync.follow_in_time(proven)

    async def _change(self, actions: tuple[Action, ...], waits: tuple[Wait, ...], desired: Desired) -> None:
        """Have the running worker change servers, and look at the result."""
        running = self.haproxy.running
        some = self.next_look.servers_after(running, actions, waits)
        if running is None or not actions:
            self.next_look.request(self.clock())
            return
        began_at = self.clock()
        try:
            done, after = await self.updater.carry_out(actions, running, self.observer.question, some)
        except ProxyError as error:
            self._on_change_failed(error)
            return
        before = self.decider.by_hand
        await self.observer.see(after, began_at)
        self.journal.manual_states_changed(before, self.decider.by_hand)
        if done:
            self.planner.note_actions(done, desired)
            if self.weighting.are_trials(done):
                self.journal.checks_switched(done)
            else:
                self.journal.servers_changed(done, waits, running.pid)
            if done == actions and _awaits_first_checks(done, after):
                self.next_look.request_for_checks(self.clock())
            else:
                self.next_look.expect_effect()
                self.wakeup.set_again()  # for the next step
        else:
            self.next_look.request(self.clock())

    def _on_change_failed(self, error: ProxyError) -> None:
        """Forget what HAProxy runs: it is not known which of the commands were carried out."""
        self.observer.forget()
        self.next_look.request_now(self.clock())
        reads_again = "the daemon reads again what HAProxy runs"
        effect = "HAProxy is reloaded instead" if self.updater.prefers_reload else reads_again
        log.error("runtime.failed", error=str(error), effect=effect)

    async def _reload(self, outcome: Outcome, plan: Reload) -> None:
        """Reload, and prove by what HAProxy runs then that it took effect."""
        if await self.reloader.has_to_wait(plan):
            return  # changes at run time go on, and need not wait for the file
        await self.file_sync.settle()
        trace = self.journal.part()
        self.planner.expect_new_worker()
        aside = None
        if self.observer.silence.has_lost_socket:
            aside = await self.renderer.configuration(outcome.blueprint, outcome.aside())
        applied = await self.reloader.reload(outcome, plan, aside)
        if applied is Postponed.POSTPONED:
            self.journal.take_back(trace)
            return
        if applied is None:
            self.journal.take_back(trace)
            self.updater.on_reload_failed()
            self.next_look.request_now(self.clock())
            self.wakeup.set("failure")
            return
        await self._on_reloaded(outcome, plan, applied, trace)
        self.wakeup.set("reload")

    async def _on_reloaded(self, outcome: Outcome, plan: Reload, applied: Applied, trace: Trace) -> None:
        """Take what the old worker ran last, and find out whether the new one runs what it should."""
        blueprint = outcome.blueprint
        self.updater.on_reloaded()
        if applied.last_state.backends is not None:
            by_hand = self.decider.by_hand
            see_last = partial(self.observer.see_last, applied.last_state.backends)
            await self.steps.run(see_last, len(outcome.table.entries))
            self.journal.manual_states_changed(by_hand, self.decider.by_hand)
        await self.observer.look_for(applied.proof.worker_pid, 2 * blueprint.settings.proxy.socket_timeout_s)
        note = partial(self.planner.note_reload, outcome.desired, applied.proof.worker_pid, self.haproxy.running)
        difference = await self.steps.run(note, len(outcome.table.entries))
        if difference:
            # A worker that runs something else than the file was to say will do so after the next reload as well.
            self.reloader.had_no_effect(blueprint, plan, ReloadFailed(f"HAProxy reloaded, but {difference}"))
        else:
            self.rollout.note_effect()
            self.reloader.took_effect(plan)
            self.file_sync.note_installed(outcome.desired)
            self.journal.reloaded(trace, plan, applied)
            await self._prove(outcome)

    async def _on_converged(self, planned: Planned, outcome: Outcome) -> None:
        """Call what HAProxy runs good: it is what is desired, but for servers that still drain."""
        self.reloader.cancel()
        self.journal.settle()
        if planned.futile:
            return  # a reload with this text has not made HAProxy run it, so nothing is proven
        await self._prove(outcome)
        if not self.complete and self.agent.snapshot is not None and self.haproxy.running is not None:
            self.complete = True
            self.service_manager.ready()
            servers = sum(len(lines) for lines in self.decider.served.values())
            log.info("daemon.ready", servers=servers, after_s=round(self.clock() - self.started_at, 3))

    async def _prove(self, outcome: Outcome) -> None:
        """Note that HAProxy is seen to run what the blueprint makes."""
        blueprint = outcome.blueprint
        if blueprint != self.rollout.last_good:
            self.probation.begin(self.rollout.last_good, self.clock())
            self.rollout.prove(blueprint)
            self.decider.commit(outcome)
        await self.good_template.keep(blueprint.template)


def _awaits_first_checks(done: Iterable[Action], running: Running) -> bool:
    """True if only servers were added whose first checks have no result: the next step follows from a later look."""
    return all(
        isinstance(action, AddServer)
        and (server := running.backends.get(action.service, {}).get(action.name)) is not None
        and not server.checked
        for action in done
    )
