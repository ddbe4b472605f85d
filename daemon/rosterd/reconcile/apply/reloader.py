"""Makes every reload of HAProxy, and reads the new worker back.

Three schedulers say when, since their limits differ on purpose:

| scheduler | reloads for |
|---|---|
| `debounced_reload.py` | a plan that changes lines of the configuration |
| `file_reloads.py` | a changed list, map or other file, and `rosterd reload` |
| `follow_up_reloads.py` | a late answer of DNS, and a needless `slowstart` |
"""

from collections.abc import Callable, Container
from dataclasses import dataclass, replace
from functools import partial

from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.config.revision import is_of_revision
from rosterd.errors import ReloadPostponed
from rosterd.model import Reload, ServerKey
from rosterd.proxy.config_text.diagnostics import KnownWarnings
from rosterd.proxy.installer import Applied, Installer
from rosterd.proxy.kept.reload_facts import ReloadFacts
from rosterd.reconcile.apply.config_writer import ConfigWriter
from rosterd.reconcile.apply.debounced_reload import DebouncedReload
from rosterd.reconcile.apply.file_reloads import FileReloads
from rosterd.reconcile.apply.follow_up_reloads import FollowUpReloads
from rosterd.reconcile.apply.runtime_updater import RuntimeUpdater
from rosterd.reconcile.apply.validator import Validator
from rosterd.reconcile.apply.worker_limit import WorkerLimit
from rosterd.reconcile.journal.journal import Journal
from rosterd.reconcile.journal.reload_history import ReloadHistory
from rosterd.reconcile.observe.former_servers import FormerServers
from rosterd.reconcile.observe.observer import Observer
from rosterd.reconcile.observe.poll_schedule import PollSchedule
from rosterd.reconcile.plan.planner import Planner
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.outcome import Outcome
from rosterd.reconcile.verdicts.verdicts import Verdicts
from rosterd.reconcile.wakeup import Wakeup
from rosterd.system.event_loop import LongSteps


@dataclass(frozen=True, kw_only=True)
class Reloader:
    debounced: DebouncedReload
    file_reloads: FileReloads
    follow_ups: FollowUpReloads
    worker_limit: WorkerLimit
    former: FormerServers
    installer: Installer
    renderer: IncrementalRenderer
    writer: ConfigWriter
    validator: Validator
    verdicts: Verdicts
    history: ReloadHistory
    warnings: KnownWarnings
    haproxy: HAProxyState
    observer: Observer
    polls: PollSchedule
    planner: Planner
    runtime_updater: RuntimeUpdater
    journal: Journal
    wakeup: Wakeup
    steps: LongSteps
    clock: Callable[[], float]

    @property
    def due_times(self) -> tuple[float | None, ...]:
        """When each scheduler needs the next pass. A reload that is due and waits for its validation is woken."""
        debounced_at = None if self.validator.is_awaited else self.debounced.due_at
        return debounced_at, self.file_reloads.due_at, self.follow_ups.due_at

    async def reload_if_ready(self, plan: Reload, outcome: Outcome) -> None:
        """Make the debounced reload if it can start now. Until then, use the time to check its configuration."""
        if not await self.debounced.is_ready(plan):
            self._validate_ahead(outcome)
        elif await self._is_validated(outcome):
            await self.reload(plan, outcome)

    async def reload_same_text(self, outcome: Outcome, *, is_idle: bool) -> None:
        """Make a reload that changes no line, if one is due and the pass `is_idle`."""
        if plan := await self.file_reloads.next_reload(self.haproxy.running, is_idle=is_idle):
            if not await self._is_validated(outcome):
                return
            self.journal.begin("file")
            self.journal.planned(plan)
            await self.reload(plan, outcome)
            self.file_reloads.finish()
        elif plan := await self.follow_ups.next_reload(self.haproxy.running, _members_of(outcome), is_idle=is_idle):
            if not await self._is_validated(outcome):
                return
            self.journal.begin("reload")
            self.journal.planned(plan)
            await self.reload(plan, outcome)
            self.follow_ups.finish()

    async def reload(self, plan: Reload, outcome: Outcome) -> None:
        """Validate, install and load a configuration, and verify that the new worker runs it."""
        trace = self.journal.detach_trace()
        self.planner.expect_new_worker()
        try:
            applied = await self._load(plan, outcome)
        except ReloadPostponed:
            self.journal.resume_trace(trace)
            return
        if applied is None:
            self.history.record(plan, self.verdicts.last_failure)
            self.journal.resume_trace(trace)
            self.runtime_updater.on_reload_failed()
            self.polls.request_now(self.clock())
            self.wakeup.wake("failure")
            return

        applied = replace(applied, warnings=self.warnings.of_reload(applied.warnings))
        self.runtime_updater.on_reloaded()
        self.haproxy.zeroed.note_lines(outcome.desired.lines)
        mismatch = await self._read_back(applied, outcome)
        self.verdicts.on_reloaded(outcome, plan, mismatch)
        self.history.record(plan, self.verdicts.last_failure)
        if not mismatch:
            self.writer.record_installed(outcome.desired)
            self.journal.reloaded(trace, plan, applied)
            await self.verdicts.prove(outcome)
        self.wakeup.wake("reload")

    async def _load(self, plan: Reload, outcome: Outcome) -> Applied | None:
        """Have HAProxy load the configuration; None if that fails. Raises `ReloadPostponed`."""
        facts = self._facts_of(plan, outcome)
        temporary = None
        if self.observer.silence.has_lost_socket:
            temporary = await self.renderer.configuration(outcome.revision, outcome.temporary_variables())
        if plan.has_same_text:
            return await self._load_same_text(plan, outcome, facts)
        return await self._load_new_text(plan, outcome, facts, temporary)

    def _facts_of(self, plan: Reload, outcome: Outcome) -> ReloadFacts:
        running = self.haproxy.running
        is_follow_up = plan.has_same_text and not plan.is_for_files
        return ReloadFacts(
            members=_members_of(outcome),
            polled=running.backends if running else {},
            starting_down=self.former.starting_down,
            from_files=plan.from_files,
            is_edit=running is not None and not is_of_revision(outcome.desired.structure, running.structure),
            warm=self.follow_ups.warm if is_follow_up else None,
        )

    async def _load_new_text(
        self, plan: Reload, outcome: Outcome, facts: ReloadFacts, temporary: str | None
    ) -> Applied | None:
        """Load the `temporary` configuration first, if there is one: that makes HAProxy recreate a deleted socket."""
        load = self.installer.reload if temporary is None else partial(self.installer.reload_by, temporary)
        room = self.worker_limit.room_for(plan.kind)
        loading = load(outcome.text, room.max_old_workers, facts, ends_oldest=room.ends_oldest)
        try:
            applied = await self.verdicts.attempt(loading, outcome, plan)
        except ReloadPostponed as error:
            self.debounced.postpone(plan, str(error))
            raise
        self.debounced.cancel()
        self.debounced.begin_interval()  # after a failure too
        return applied

    async def _load_same_text(self, plan: Reload, outcome: Outcome, facts: ReloadFacts) -> Applied | None:
        limit, ends_oldest = self.worker_limit.room_for(plan.kind)
        loading = self.installer.reload(
            outcome.text, limit, facts, ends_oldest=ends_oldest, for_files=plan.is_for_files
        )
        applied = await self.verdicts.attempt_same_text(loading, plan)
        if applied is not None:
            self.debounced.begin_interval()
        return applied

    async def _read_back(self, applied: Applied, outcome: Outcome) -> str:
        """Record the old worker's last states, and return how the new worker differs from what it should run."""
        pid = applied.proof.worker_pid
        members = len(outcome.table.entries)
        if applied.last_state.backends is not None:
            await self.observer.record_old_worker(applied.last_state.backends, members)
        await self.observer.wait_for_worker(pid, 2 * outcome.revision.settings.proxy.socket_timeout_s)
        compare = partial(self.planner.record_reload, outcome.desired, pid, self.haproxy.running)
        return await self.steps.run(compare, members)

    async def _is_validated(self, outcome: Outcome) -> bool:
        if self.observer.silence.has_lost_socket:  # that reload begins with another text, and no command gets through
            await self.writer.wait_for_file()
            return True
        if self.writer.is_writing:
            await self.installer.parse_ahead(outcome.text)  # while the write's `haproxy -c` runs
        return await self.validator.is_done(outcome.desired)

    def _validate_ahead(self, outcome: Outcome) -> None:
        debounced = self.debounced
        if debounced.due_at is None or debounced.is_checked_ahead or debounced.is_postponed:
            return
        if not self.observer.silence.has_lost_socket:
            debounced.is_checked_ahead = self.validator.begin_ahead(outcome.desired, debounced.due_at - self.clock())


def _members_of(outcome: Outcome) -> Container[ServerKey]:
    contents = outcome.desired.contents
    return contents.options if contents else ()
