"""Puts rendered configurations into effect: writes HAProxy's file, reloads HAProxy, and handles what fails.

`debounced_reload` decides when a reload starts.

HAProxy must be able to restart from the file at any moment. So the file follows runtime changes, and never gets a
configuration that HAProxy is known to fail with.

If an update fails while a candidate (edited settings or template) is on trial, the candidate is to blame. It is
rejected, or shelved with its own back-off, and the last good revision continues at once. Any other failure is retried
with a back-off that grows until an attempt succeeds.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Container, Coroutine, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

import structlog

from rosterd.config.edits import KEPT
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import MAX_SHORT_LIVES, MIN_LIFE_S, EditRollout
from rosterd.errors import (
    ConfigFileError,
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
from rosterd.model import Desired, ReasonKind, Reload, ServerKey
from rosterd.model.fingerprint import Generation, of_desired
from rosterd.proxy.config_text.diagnostics import KnownWarnings, explain
from rosterd.proxy.installer import Applied, Installer
from rosterd.proxy.referenced_files.references import without_copies
from rosterd.reconcile.debounced_reload import DebouncedReload, DebounceTimes, Job
from rosterd.reconcile.journal import added_lines, removed_lines, shown_reasons
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.state import LastReload
from rosterd.settings import ReloadSettings
from rosterd.system.timing import backoff
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

T = TypeVar("T")

_FOR_FILES = frozenset({ReasonKind.FILE, ReasonKind.REQUESTED})
_FOR_SAME_TEXT = _FOR_FILES | {ReasonKind.ADDRESS, ReasonKind.SLOWSTART}
"""The reasons of a reload that changes no line of the configuration."""
_URGENT = frozenset({ReasonKind.REQUESTED, ReasonKind.ADDRESS})
"""Those of them that may end an old worker, as an edit does."""


class ConfigUpdater:
    """The one owner of the configuration file and of reloads. It tells the rollout how a candidate fares."""

    def __init__(
        self,
        *,
        installer: Installer,
        rollout: EditRollout,
        metrics: Metrics,
        wake: Callable[[], object],
        clock: Callable[[], float],
        jitter: Callable[[], float],
    ) -> None:
        self._installer, self._file = installer, installer.file
        self._rollout = rollout
        self._metrics = metrics
        self._wake = wake
        self._clock = clock
        self._jitter = jitter
        self._warnings = KnownWarnings()

        self.generation: Generation | None = None
        """Identifies the desired state that the file holds; None while that is unknown."""
        self._installed: Desired | None = None
        self._last_match: tuple[str | None, Desired | None] = None, None
        """Contents of the file, and a desired state that was found to render to them."""
        self._last_read: tuple[str | None, str | None] = None, None
        """Contents of the file, and the same without copies of referenced files."""
        self._write = Job(clock())
        self._background: asyncio.Task[None] | None = None
        """The only file operation in progress. Kept until it is awaited, so that its exception reaches the loop."""
        self._is_writing = False

        self.reloads = 0
        self.reloads_failed = 0
        self._reload = DebouncedReload(installer, lambda: self._limits, metrics, clock)
        self._has_checked_ahead = False

        self._validated: ConfigRevision | None = None
        """The last candidate that passed `haproxy -c`, which is too slow to run in each pass."""

        self.error = ""
        """Why the active revision cannot be applied; empty if it can. A candidate's error is in the rollout."""
        self._last_failure = ""
        self._was_refused = False
        self._fatal_config: str | None = None
        self._backoff = self._new_backoff()
        self._candidate_backoff = self._new_backoff()

    @property
    def due_at(self) -> float | None:
        """When the next reload, write or retry is due. An overdue write or retry waits for a plan, not for a time."""
        now = self._clock()
        times = [at for at in (self._write.runs_at, self._rollout.retry_at) if at is not None and at > now]
        if (reload_at := self._reload.job.runs_at) is not None:
            times.append(reload_at)
        return min(times, default=None)

    @property
    def _limits(self) -> ReloadSettings:
        """A candidate's limits apply only once it is proven."""
        return self._rollout.last_good_or_candidate.settings.reload

    # --- the file --------------------------------------------------------------------------------------------------

    @property
    def has_file(self) -> bool:
        """Whether the file exists, readable or not."""
        try:
            return self._file.read() is not None
        except ConfigFileError:
            return True

    @property
    def is_write_pending(self) -> bool:
        return self._is_writing or self._write.due_at is not None

    def config_on_disk(self) -> str | None:
        """Return what HAProxy would start from, as it was rendered; None if the file is missing or unreadable."""
        try:
            config = self._file.read()
        except ConfigFileError as error:
            self.error = str(error)  # may clear up by itself, so there is no back-off
            return None
        if config is not self._last_read[0]:
            self._last_read = config, config and without_copies(config)
        return self._last_read[1]

    def last_good_config(self) -> str | None:
        return self._file.known_good()

    async def write_soon(self, outcome: Outcome) -> None:
        """Bring the file up to date with runtime changes, once they pause.

        Validating thousands of servers takes a second, so the write runs in the background and blocks no later change.
        """
        if self._rollout.last_good is None:
            await self.write_now(outcome)
            return
        if self._background is not None and self._background.done():
            await self.wait_for_file()
        desired, job, now = outcome.desired, self._write, self._clock()
        if not self._is_writing and self._is_on_disk(desired):
            self._skip_write(desired)
            return
        job.pace = DebounceTimes(self._limits.file_debounce_s, self._limits.file_max_delay_s, 0.0)
        # With the same target and nothing pending, a failed reload has restored an older file.
        if job.target is None or not self.is_write_pending or not job.target.has_text_of(desired):
            job.target = desired
            job.request(now)
        if self._background is None and (job.is_due(now) or self._changes_services(desired)):
            if self.config_on_disk() == desired.text:
                self._skip_write(desired)
            elif self._may_write(outcome):
                job.cancel()  # later changes need another write
                self._is_writing = True
                self._start(self._write_in_background(outcome))

    async def write_now(self, outcome: Outcome, *, is_last_chance: bool = False) -> None:
        """Write the file, because HAProxy may start from it at any moment. The last chance ignores the back-off."""
        await self.wait_for_file()
        desired, job = outcome.desired, self._write
        if self._is_on_disk(desired) or self.config_on_disk() == desired.text:
            self._skip_write(desired)
            return
        job.target = desired
        if is_last_chance:
            job.not_before = self._clock()
        if self._may_write(outcome) and await self._write_file(outcome):
            job.cancel()
            if self._rollout.last_good is None and not self._installer.has_good:
                # No HAProxy has run anything yet, so passing `haproxy -c` is the best proof available.
                self._rollout.prove(outcome.revision, self._clock())

    def keep_as_good(self, desired: Desired) -> None:
        """Save what HAProxy is seen to run as the last good configuration, once the file holds it."""
        config = self.config_on_disk()
        if config is None or self._background is not None or self._file.is_marked(config):
            return
        if self._is_on_disk(desired):
            self._start(self._save_in_background(config))

    async def wait_for_file(self) -> None:
        if self._background is not None:
            task, self._background = self._background, None
            await task

    async def close(self) -> None:
        if self._background is not None:
            self._background.cancel()
            await asyncio.wait({self._background})

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._background = asyncio.create_task(work, name="configuration file")

    async def _write_in_background(self, outcome: Outcome) -> None:
        is_written = False
        try:
            is_written = await self._write_file(outcome)
        finally:
            self._is_writing = False
            if not is_written:
                self._write.request_now(self._clock())
            self._wake()

    async def _save_in_background(self, config: str) -> None:
        await self._installer.confirm(config)
        if self.is_write_pending:  # it may have become due meanwhile
            self._wake()

    async def _write_file(self, outcome: Outcome) -> bool:
        written = await self._attempt(self._installer.follow(outcome.text), outcome)
        if written is None:
            return False
        warnings = list(self._warnings.of_check(written.warnings))
        log.info("config_file.updated", bytes=len(outcome.text), warnings=warnings)
        self._on_file_current(outcome.desired)
        return True

    def _may_write(self, outcome: Outcome) -> bool:
        can_start = self._rollout.is_fit(outcome.revision) and outcome.text != self._fatal_config
        return can_start and self._clock() >= self._write.not_before

    def _skip_write(self, desired: Desired) -> None:
        self._write.cancel()
        self._on_file_current(desired)

    def _on_file_current(self, desired: Desired) -> None:
        self._note_installed(desired)
        if self.error and self._reload.job.target is None:
            self.error = ""
            self._backoff = self._new_backoff()

    def _note_installed(self, desired: Desired) -> None:
        if desired is not self._installed:
            own_weights = self._rollout.last_good_or_candidate.own_weights
            self.generation = of_desired(desired, self._clock(), self.generation, self._installed, own_weights)
            self._installed = desired
            self._is_on_disk(desired)  # primes `_last_match`

    def _is_on_disk(self, desired: Desired) -> bool:
        """After one match, compare desired states instead of texts: a change then costs no join of the whole file."""
        config, (matched, source) = self.config_on_disk(), self._last_match
        is_same = source.has_text_of(desired) if source and config is matched else config == desired.text
        if is_same:
            self._last_match = config, desired
        return is_same

    def _changes_services(self, desired: Desired) -> bool:
        """Such a write cannot wait: `plan` and a restarted daemon learn HAProxy's services and map from the file."""
        if (installed := self._installed) is None:
            return False
        old, new = (each.contents and each.contents.hosts for each in (installed, desired))
        return installed.lines.keys() != desired.lines.keys() or (old is not new and old != new)

    # --- reloads ---------------------------------------------------------------------------------------------------

    @property
    def last_reload(self) -> LastReload | None:
        return self._reload.last

    def request_reload(self, desired: Desired, *, at_once: bool = False, quiet_s: float = 0.0) -> None:
        if self._reload.job.due_at is None:
            self._has_checked_ahead = False
        self._reload.request(desired, at_once=at_once, quiet_s=quiet_s)

    def cancel_reload(self) -> None:
        self._reload.cancel()

    def check_ahead(self, outcome: Outcome) -> None:
        """Run `haproxy -c` while the reload waits. Only once for each reload: a burst would outdate each check."""
        runs_at = self._reload.job.runs_at
        if runs_at is None or self._has_checked_ahead or self._reload.is_postponed or self._background is not None:
            return
        if self._installer.can_check_ahead(outcome.text, runs_at - self._clock()):
            self._has_checked_ahead = True
            self._start(self._check_in_background(outcome.text))

    async def _check_in_background(self, config: str) -> None:
        with suppress(ProxyError):  # the reload checks again, and reports it
            await self._installer.check(config)
        if self.is_write_pending:  # it may have become due meanwhile
            self._wake()

    async def ready_to_reload(self, plan: Reload) -> bool:
        """Return whether the requested reload can start now. Only then wait for a write: until then, changes go on."""
        if not await self._reload.is_ready(plan):
            return False
        if self._is_writing and self._reload.job.target is not None:
            await self._installer.parse_ahead(self._reload.job.target.text)  # while `haproxy -c` runs
        await self.wait_for_file()
        return True

    async def reload(
        self, outcome: Outcome, plan: Reload, detour: str | None = None, warm: Container[ServerKey] = ()
    ) -> Applied | None:
        """Validate, install and reload; None on failure. The caller reads HAProxy back and calls `finish_reload`.

        `detour` is loaded first if the runtime socket has to be recreated. A follow-up ends the `slowstart` of the
        `warm` servers. Raises `ReloadPostponed`.
        """
        if plan.reasons[0].kind in _FOR_SAME_TEXT:
            return await self._reload_same_text(outcome, plan, warm)
        applied = await self._attempt(self._reload.run(outcome.text, plan, detour), outcome, plan)
        self._reload.finish()
        if applied is None:
            self._reload.record(plan, self._last_failure)
            return None
        return replace(applied, warnings=self._warnings.of_reload(applied.warnings))

    def finish_reload(self, outcome: Outcome, plan: Reload, mismatch: str) -> None:
        """Judge a reload by `mismatch`: how the new worker differs from what it should run, empty if it does not."""
        if mismatch:
            self._count_failed_reload(plan)
            self._rollout.note_no_effect(outcome.revision)
            self._reject(outcome.revision, ReloadFailed(f"HAProxy reloaded, but {mismatch}"), plan)
        else:
            self.reloads += 1
            self._rollout.note_effect()
            self._note_installed(outcome.desired)
        self._reload.record(plan, self._last_failure)

    def _count_failed_reload(self, plan: Reload | None) -> None:
        self.reloads_failed += 1
        self._metrics.reload_failed(plan.reasons if plan else ())

    # --- files that the configuration reads ------------------------------------------------------------------------

    async def track_files(self) -> None:
        """Have the tracker follow the files that the configuration file refers to."""
        if self.config_on_disk() is not None and (config := self._last_read[0]) is not None:
            await self._installer.referenced.track(config)

    def check_files_soon(self, on_done: Callable[[float], object]) -> None:
        """Check the file with the files that it reads, so that HAProxy can restart; `on_done` gets the duration."""
        config = self.config_on_disk()
        if config is not None and (self._background is None or self._background.done()):
            self._start(self._check_files(self._background, config, on_done))

    async def _check_files(
        self, earlier: asyncio.Task[None] | None, config: str, on_done: Callable[[float], object]
    ) -> None:
        if earlier is not None:
            await earlier
        referenced, began_at = self._installer.referenced, self._clock()
        referenced.needs_check = False
        try:
            await self._installer.follow(config)
        except ConfigRefused as error:
            referenced.reject_changed(str(error), at_start=False)
        except ProxyError as error:
            log.warning("file.backup_failed", error=str(error), effect="changed files are checked by the next reload")
        on_done(self._clock() - began_at)
        self._wake()

    async def obstacle_to_reload(self, kind: ReasonKind) -> str:
        """Return why a reload that changes no line has to wait; empty if it can start."""
        limit, ends_oldest = self._limits_for(kind)
        try:
            if not ends_oldest:
                await self._installer.ready_processes(limit)
        except ReloadPostponed as error:
            return str(error)
        except ProxyError:
            pass  # the reload runs into the same error, and reports it
        return ""

    def _limits_for(self, kind: ReasonKind) -> tuple[int, bool]:
        """Return the limit of old workers, and whether to end the oldest at that limit.

        Only an urgent reload does. Others also leave half of the places free, or the next edit would end one for them.
        """
        if kind in _URGENT:
            return self._reload.max_old_workers(), self._reload.ends_oldest()
        return max(1, self._reload.max_old_workers() // 2), False

    async def _reload_same_text(self, outcome: Outcome, plan: Reload, warm: Container[ServerKey]) -> Applied | None:
        """Reload with the text that HAProxy runs. A failure is no fault of the revision, and starts no back-off."""
        await self.wait_for_file()
        kind, installer = plan.reasons[0].kind, self._installer
        limit, ends_oldest = self._limits_for(kind)
        try:
            if kind in _FOR_FILES:
                applied = await installer.reload(outcome.text, limit, ends_oldest=ends_oldest, for_files=True)
            else:
                applied = await installer.follow_up(outcome.text, limit, ends_oldest=ends_oldest, warm=warm)
        except ReloadPostponed:
            raise
        except ProxyError as error:
            self._last_failure = str(error)
            if not (isinstance(error, ConfigRefused) and kind in _FOR_FILES):  # a rejected file has its own event
                self._count_failed_reload(plan)
                log.error("reload.failed", kind=type(error).__name__, error=str(error), reasons=shown_reasons(plan))
            self._reload.record(plan, self._last_failure)
            return None
        self._last_failure = ""
        self._reload.job.fired(self._clock())
        return replace(applied, warnings=self._warnings.of_reload(applied.warnings))

    # --- candidates ------------------------------------------------------------------------------------------------

    async def validate(self, outcome: Outcome) -> bool:
        """Run `haproxy -c` once on a candidate, and reject it if that fails. Any other revision passes."""
        revision = outcome.revision
        if self._rollout.is_on_trial(revision) and revision != self._validated:
            await self.wait_for_file()
            if await self._attempt(self._installer.check(outcome.text), outcome) is None:
                return False
            self._validated = revision
        return True

    async def on_haproxy_exit(self) -> None:
        """Roll back an edit with which HAProxy keeps exiting soon after its start."""
        previous = self._rollout.note_exit(self._clock())
        if previous is None:
            return
        error = (
            f"HAProxy has ended {MAX_SHORT_LIVES} times with this edit, each time within {MIN_LIFE_S:g} s of its "
            "start: see its own messages"
        )
        if (config := self.config_on_disk()) is not None:
            error = await self._with_saved_copy(error, config)
        self._last_failure, self._fatal_config = error, config
        _log_rejection(error, None, "the previous settings and template are active again")
        self._rollout.withdraw(previous, error)

    # --- failures and retries --------------------------------------------------------------------------------------

    def on_edit(self) -> None:
        """Forget earlier failures: the edit may have removed their cause."""
        self._candidate_backoff = self._new_backoff()
        self._was_refused, self._fatal_config = False, None
        self.on_haproxy_back()

    def on_haproxy_back(self) -> None:
        """End the back-off, unless the configuration itself made HAProxy go away.

        HAProxy pauses for two seconds when a reload cannot bind, and is restarted when a reload kills it.
        """
        if not self._was_refused:
            self._reload.job.not_before = self._write.not_before = self._clock()
            self._backoff = self._new_backoff()

    def on_disk_freed(self) -> None:
        """End the back-off of what may have failed for lack of space."""
        self._write.not_before = self._clock()
        self.on_haproxy_back()
        self._wake()

    def on_template_error(self, revision: ConfigRevision, error: TemplateError) -> None:
        if isinstance(error, RenderFailed) and self._rollout.is_on_trial(revision):
            self._retry_later(revision, error, None)  # the machine may have the time or memory later
        else:
            self._reject(revision, error, None)

    def on_bug(self) -> None:
        self.cancel_reload()
        self._reload.job.not_before = self._write.not_before = self._clock() + next(self._backoff)

    async def _attempt(self, action: Awaitable[T], outcome: Outcome, plan: Reload | None = None) -> T | None:
        """Await a reload, or without a `plan` a file operation. On failure, handle it and return None."""
        revision = outcome.revision
        try:
            result = await action
        except ReloadPostponed:
            raise
        except ConfigRefused as error:
            self._was_refused = True
            if plan is not None:  # a reload checks more than `haproxy -c`, which is all that guards a write
                self._keep_off_disk(outcome)
            self._reject(revision, ConfigRefused(await self._explained(error, outcome)), plan)
        except (ProxyDied, StartRefused) as error:
            self._was_refused = True
            self._keep_off_disk(outcome)
            self._count_failed_reload(plan)
            self._reject(revision, type(error)(await self._explained(error, outcome)), plan)
        except ReloadFailed as error:
            self._was_refused = not isinstance(error, ReloadUnproven)
            self._count_failed_reload(plan)
            self._rollout.note_unfit(revision)
            self._retry_later(revision, type(error)(await self._explained(error, outcome)), plan)
        except ProxyError as error:
            self._retry_later(revision, error, plan)
        else:
            self._last_failure, self._was_refused = "", False
            return result
        return None

    def _reject(self, revision: ConfigRevision, error: ProxyError | TemplateError, plan: Reload | None) -> None:
        """Handle an error that a retry would repeat. Without a good revision to fall back on, retry all the same."""
        if self._rollout.is_on_trial(revision):
            self._last_failure = str(error)
            _log_rejection(str(error), plan, KEPT)
            self._rollout.reject(revision, str(error))
        elif self._clock() >= self._job_of(plan).not_before:  # a template fails in every pass: log once per back-off
            self._retry_later(revision, error, plan)

    def _retry_later(self, revision: ConfigRevision, error: ProxyError | TemplateError, plan: Reload | None) -> None:
        is_candidate = self._rollout.is_on_trial(revision)
        wait_s = next(self._candidate_backoff if is_candidate else self._backoff)
        self._last_failure = str(error)
        log.error(
            "reload.failed",
            kind=type(error).__name__,
            error=str(error),
            reasons=shown_reasons(plan),
            retry_in_s=round(wait_s, 3),
        )
        if is_candidate:
            self._rollout.shelve(revision, self._clock() + wait_s, str(error))
        else:
            self.error = str(error)
            self._job_of(plan).not_before = self._clock() + wait_s

    def _job_of(self, plan: Reload | None) -> Job:
        return self._write if plan is None else self._reload.job

    def _new_backoff(self) -> Iterator[float]:
        return backoff(self._limits.backoff_first_s, self._limits.backoff_max_s, self._jitter)

    def _keep_off_disk(self, outcome: Outcome) -> None:
        self._fatal_config = outcome.text
        self._rollout.note_unfit(outcome.revision)

    async def _explained(self, error: ProxyError, outcome: Outcome) -> str:
        """Return HAProxy's message with the lines that it refers to."""
        message = explain(str(error), str(self._file.path), outcome.text, outcome.revision.template.source)
        return await self._with_saved_copy(message, outcome.text)

    async def _with_saved_copy(self, message: str, config: str) -> str:
        path = await self._installer.keep_rejected(config)
        return message if path is None else f"{message}\nthe whole text is kept as {path}"


def _log_rejection(error: str, plan: Reload | None, effect: str) -> None:
    log.error(
        "config.candidate_rejected",
        error=error,
        reasons=shown_reasons(plan),
        lines_added=added_lines(plan.lines) if plan else [],
        lines_removed=removed_lines(plan.lines) if plan else [],
        effect=effect,
    )
