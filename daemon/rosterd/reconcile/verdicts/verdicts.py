"""Judges each check, write and reload of a configuration. Each edit that can be read gets its verdict here.

| what happens | to an edit on trial | to the last good revision |
|---|---|---|
| HAProxy is seen to run it | proven | |
| its template fails, HAProxy refuses it or dies, or the reload has no effect | rejected | retried |
| a reload fails otherwise, or the machine lacks time, memory or space | shelved, and retried | retried |
| HAProxy keeps exiting soon after its start | | withdrawn, if it is a new edit |

Before all that, `check_trial.py` may hold an edit. While an edit is rejected or shelved, the last good revision
continues at once. `config/rollout.py` has these states.
An edit that cannot be read never becomes a revision: `config/editing/edits.py` rejects it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import structlog

from rosterd.config.editing.edits import KEPT
from rosterd.config.editing.good_overrides import GoodOverrides
from rosterd.config.editing.last_good import GoodTemplate
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import MAX_SHORT_LIVES, MIN_LIFE_S, EditRollout
from rosterd.errors import (
    ConfigRefused,
    ProxyDied,
    ProxyError,
    ReloadFailed,
    ReloadPostponed,
    ReloadUnproven,
    RenderFailed,
    StartRefused,
    TemplateError,
)
from rosterd.model import Reload
from rosterd.proxy.config_text.without_values import RefusedFile
from rosterd.proxy.failure_text import failure_for_log
from rosterd.proxy.installer import Applied
from rosterd.reconcile.config_on_disk import ConfigOnDisk
from rosterd.reconcile.journal.journal import added_lines, removed_lines, shown_reasons
from rosterd.reconcile.journal.reload_history import ReloadHistory
from rosterd.reconcile.state.outcome import Outcome
from rosterd.reconcile.verdicts.retries import Retries

log = structlog.get_logger(__name__)


class Verdicts:
    """`commit` makes the next decision build on the outcome of an edit that has just been proven."""

    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        rollout: EditRollout,
        retries: Retries,
        history: ReloadHistory,
        disk: ConfigOnDisk,
        config_path: Path,
        keep_rejected: Callable[[str], Awaitable[Path | None]],
        good_template: GoodTemplate,
        good_overrides: GoodOverrides,
        commit: Callable[[Outcome], object],
        clock: Callable[[], float],
    ) -> None:
        self.last_failure = ""
        """The error of the last attempt; empty if that has succeeded."""
        self._is_config_to_blame = False
        """Whether HAProxy has refused the last configuration, has failed to load it, or has died of it."""
        self._fatal_config: str | None = None
        """A text that `haproxy -c` may accept, and from which HAProxy could not start."""
        self._rollout = rollout
        self._retries = retries
        self._history = history
        self._disk = disk
        self._config_path = config_path
        self._keep_rejected = keep_rejected
        self._good_template = good_template
        self._good_overrides = good_overrides
        self._commit = commit
        self._clock = clock

    def can_start_from(self, outcome: Outcome) -> bool:
        """Return False if HAProxy is known to fail with this configuration, which must then stay off the disk."""
        return self._rollout.is_fit(outcome.revision) and outcome.text != self._fatal_config

    # --- success ---------------------------------------------------------------------------------------------------

    async def prove(self, outcome: Outcome) -> None:
        """Make a revision that HAProxy is seen to run the last good one, and store it."""
        if outcome.revision != self._rollout.last_good:
            self._rollout.prove(outcome.revision, self._clock())
            self._commit(outcome)
        await self._good_template.keep(outcome.revision.template)
        await self._good_overrides.keep(outcome.revision.settings.overrides)

    def prove_first(self, revision: ConfigRevision) -> None:
        """Prove a revision before any HAProxy has run: passing `haproxy -c` is the best proof available then."""
        self._rollout.prove(revision, self._clock())

    # --- attempts --------------------------------------------------------------------------------------------------

    async def attempt[T](self, action: Awaitable[T], outcome: Outcome, plan: Reload | None = None) -> T | None:
        """Await a reload, or without a `plan` a check or a write. Return None if it fails. Raises `ReloadPostponed`."""
        revision = outcome.revision
        try:
            result = await action
        except ReloadPostponed:
            raise
        except ConfigRefused as error:
            self._is_config_to_blame = True
            if plan is not None:  # a reload checks more than `haproxy -c`, which is all that guards a write
                self._keep_off_disk(outcome)
            self._reject(revision, ConfigRefused(await self._explained(error, outcome)), plan)
        except (ProxyDied, StartRefused) as error:
            self._is_config_to_blame = True
            self._keep_off_disk(outcome)
            self._history.count_failure(plan)
            self._reject(revision, type(error)(await self._explained(error, outcome)), plan)
        except ReloadFailed as error:
            self._is_config_to_blame = not isinstance(error, ReloadUnproven)
            self._history.count_failure(plan)
            self._rollout.note_unfit(revision)
            self._retry_later(revision, type(error)(await self._explained(error, outcome)), plan)
        except ProxyError as error:
            self._retry_later(revision, error, plan)
        else:
            self.last_failure = ""
            self._is_config_to_blame = False
            return result
        return None

    async def attempt_same_text(self, reload: Awaitable[Applied], plan: Reload) -> Applied | None:
        """Await a reload with the text that HAProxy runs. A failure is no fault of the revision: nothing backs off."""
        try:
            applied = await reload
        except ReloadPostponed:
            raise
        except ProxyError as error:
            self.last_failure = message = failure_for_log(error)
            is_rejected_file = isinstance(error, ConfigRefused) and plan.is_for_files  # which has its own event
            if not is_rejected_file:
                self._history.count_failure(plan)
                log.error("reload.failed", kind=type(error).__name__, error=message, reasons=shown_reasons(plan))
            return None
        self.last_failure = ""
        return applied

    def on_reloaded(self, outcome: Outcome, plan: Reload, mismatch: str) -> None:
        """Judge a reload by `mismatch`: how the new worker differs from what it should run, empty if it does not."""
        if mismatch:
            self._history.count_failure(plan)
            self._rollout.note_no_effect(outcome.revision)
            self._reject(outcome.revision, ReloadFailed(f"HAProxy reloaded, but {mismatch}"), plan)
        else:
            self._history.count_success()
            self._rollout.note_effect()

    def on_template_error(self, revision: ConfigRevision, error: TemplateError) -> None:
        if isinstance(error, RenderFailed) and self._rollout.is_on_trial(revision):
            self._retry_later(revision, error, None)  # the machine may have the time or memory later
        else:
            self._reject(revision, type(error)(error.for_log or str(error)), None)

    # --- what else happens -----------------------------------------------------------------------------------------

    def on_haproxy_alive(self) -> None:
        self._rollout.note_alive(self._clock())

    async def on_haproxy_exit(self) -> None:
        """Withdraw an edit with which HAProxy keeps exiting soon after its start."""
        previous = self._rollout.note_exit(self._clock())
        if previous is None:
            return
        error = (
            f"HAProxy has ended {MAX_SHORT_LIVES} times with this edit, each time within {MIN_LIFE_S:g} s of its "
            "start: see its own messages"
        )
        if (config := self._disk.read()) is not None:
            error = await self._with_saved_copy(error, config)
        self.last_failure = error
        self._fatal_config = config
        log_rejection(error, None, "the previous settings and template are active again")
        self._rollout.withdraw(previous, error)

    def on_haproxy_back(self) -> None:
        """End the back-off, unless the configuration itself made HAProxy go away.

        HAProxy pauses for two seconds when a reload cannot bind, and is restarted when a reload kills it.
        """
        if not self._is_config_to_blame:
            self._retries.allow_both()

    def on_edit(self) -> None:
        """Forget earlier failures: the edit may have removed their cause."""
        self._is_config_to_blame = False
        self._fatal_config = None
        self._retries.restart_for_edit()
        self._retries.allow_both()

    def on_disk_freed(self) -> None:
        """End the back-off of what may have failed for lack of space."""
        self._retries.allow_write()
        self.on_haproxy_back()

    # --- failures --------------------------------------------------------------------------------------------------

    def _reject(self, revision: ConfigRevision, error: ProxyError | TemplateError, plan: Reload | None) -> None:
        """Handle an error that a retry would repeat. Without a good revision to fall back on, retry all the same."""
        if self._rollout.is_on_trial(revision):
            self.last_failure = str(error)
            log_rejection(str(error), plan, KEPT)
            self._rollout.reject(revision, str(error))
        elif not self._retries.is_backing_off(is_reload=plan is not None):  # a template fails in every pass
            self._retry_later(revision, error, plan)

    def _retry_later(self, revision: ConfigRevision, error: ProxyError | TemplateError, plan: Reload | None) -> None:
        self.last_failure = str(error)
        if self._rollout.is_on_trial(revision):
            delay_s = self._retries.next_delay_of_edit()
            self._rollout.shelve(revision, self._clock() + delay_s, str(error))
        else:
            delay_s = self._retries.back_off(str(error), is_reload=plan is not None)
        log.error(
            "reload.failed",
            kind=type(error).__name__,
            error=str(error),
            reasons=shown_reasons(plan),
            retry_in_s=round(delay_s, 3),
        )

    def _keep_off_disk(self, outcome: Outcome) -> None:
        self._fatal_config = outcome.text
        self._rollout.note_unfit(outcome.revision)

    async def _explained(self, error: ProxyError, outcome: Outcome) -> str:
        """Return where HAProxy has failed, and keep the text for the operator."""
        file = RefusedFile(str(self._config_path), outcome.text, outcome.revision.template.own_lines.origins())
        message = await asyncio.to_thread(failure_for_log, error, file)  # it may search a large template
        return await self._with_saved_copy(message, outcome.text)

    async def _with_saved_copy(self, message: str, config: str) -> str:
        path = await self._keep_rejected(config)
        return message if path is None else f"{message}\nthe whole text is kept as {path}"


def log_rejection(error: str, plan: Reload | None, effect: str) -> None:
    log.error(
        "config.candidate_rejected",
        error=error,
        reasons=shown_reasons(plan),
        lines_added=added_lines(plan.lines) if plan else [],
        lines_removed=removed_lines(plan.lines) if plan else [],
        effect=effect,
    )
