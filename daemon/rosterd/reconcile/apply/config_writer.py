"""Keeps HAProxy's configuration file up to date.

HAProxy must be able to restart from the file at any moment. So the file follows runtime changes, and never gets a
configuration that HAProxy is known to fail with. Only one check or write runs at a time.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.errors import (
    ConfigRefused,
    ProxyError,
)
from rosterd.model import Desired
from rosterd.model.fingerprint import Generation, of_desired
from rosterd.proxy.config_text.diagnostics import KnownWarnings
from rosterd.proxy.config_text.without_values import warnings_without_values
from rosterd.proxy.installer import Installer
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.reconcile.config_on_disk import ConfigOnDisk
from rosterd.reconcile.debounce import DebounceTimes, Job
from rosterd.reconcile.state.outcome import Outcome
from rosterd.reconcile.verdicts.retries import Retries
from rosterd.reconcile.verdicts.verdicts import Verdicts

log = structlog.get_logger(__name__)


class _Match(NamedTuple):
    """The contents of the file, and a desired state that was found to render to them."""

    config: str | None
    desired: Desired


class ConfigWriter:
    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        job: Job,
        disk: ConfigOnDisk,
        installer: Installer,
        referenced: FileTracker,
        rollout: EditRollout,
        verdicts: Verdicts,
        retries: Retries,
        warnings: KnownWarnings,
        patience_s: float | None,
        wake: Callable[[], object],
        clock: Callable[[], float],
    ) -> None:
        self.generation: Generation | None = None
        """Identifies the desired state that the file holds; None while that is unknown."""
        self._installed: Desired | None = None
        self._last_match: _Match | None = None
        self._background: asyncio.Task[None] | None = None
        """The only file operation in progress. Kept until it is awaited, so that its exception reaches the loop."""
        self.is_writing = False
        self._slow: asyncio.Task[None] | None = None
        """The last operation that has outlasted the patience."""
        self._patience_s = patience_s
        self._job = job
        self._disk = disk
        self._installer = installer
        self._referenced = referenced
        self._rollout = rollout
        self._verdicts = verdicts
        self._retries = retries
        self._warnings = warnings
        self._wake = wake
        self._clock = clock

    @property
    def due_at(self) -> float | None:
        return self._job.runs_at

    @property
    def is_write_pending(self) -> bool:
        return self.is_writing or self._job.due_at is not None

    @property
    def is_busy(self) -> bool:
        return self._background is not None

    # --- writing ---------------------------------------------------------------------------------------------------

    async def write_soon(self, outcome: Outcome) -> None:
        """Bring the file up to date with runtime changes, once they pause.

        Validating thousands of servers takes a second, so the write runs in the background and blocks no later change.
        """
        if self._rollout.last_good is None:
            await self.write_now(outcome)
            return
        if self._background is not None and self._background.done():
            await self.wait_for_file()
        desired = outcome.desired
        if not self.is_writing and self._is_on_disk(desired):
            self._skip_write(desired)
            return
        now = self._clock()
        self._request_write(desired, now)
        if self._background is None and (self._job.is_due(now) or self._changes_services(desired)):
            if self._has_text_of(desired):
                self._skip_write(desired)
            elif self._may_write(outcome):
                self._job.cancel()  # later changes need another write
                self.is_writing = True
                self._start(self._write_in_background(outcome))

    async def write_now(self, outcome: Outcome, *, is_last_chance: bool = False) -> None:
        """Write the file, because HAProxy may start from it at any moment. The last chance ignores the back-off."""
        await self.wait_for_file()
        desired = outcome.desired
        if self._is_on_disk(desired) or self._has_text_of(desired):
            self._skip_write(desired)
            return
        self._job.target = desired
        if is_last_chance:
            self._retries.allow_write()
        if self._may_write(outcome) and await self._write(outcome):
            self._job.cancel()
            if self._rollout.last_good is None and not self._installer.has_good:
                self._verdicts.prove_first(outcome.revision)

    def keep_as_good(self, desired: Desired) -> None:
        """Save what HAProxy is seen to run as the last good configuration, once the file holds it."""
        config = self._disk.read()
        if config is None or self._background is not None or self._disk.is_saved_as_good(config):
            return
        if self._is_on_disk(desired):
            self._start(self._save_in_background(config))

    def record_installed(self, desired: Desired) -> None:
        """Record that the file holds this desired state."""
        if desired is not self._installed:
            own_weights = self._rollout.last_good_or_candidate.own_weights
            self.generation = of_desired(desired, self._clock(), self.generation, self._installed, own_weights)
            self._installed = desired
            self._is_on_disk(desired)  # compares the texts now, so that the next change need not

    def _request_write(self, desired: Desired, now: float) -> None:
        job = self._job
        limits = self._rollout.last_good_or_candidate.settings.reload
        job.pace = DebounceTimes(limits.file_debounce_s, limits.file_max_delay_s, 0.0)
        # With the same target and nothing pending, a failed reload has restored an older file.
        if job.target is None or not self.is_write_pending or not job.target.has_text_of(desired):
            job.target = desired
            job.request(now)

    async def _write_in_background(self, outcome: Outcome) -> None:
        is_written = False
        try:
            is_written = await self._write(outcome)
        finally:
            self.is_writing = False
            if not is_written:
                self._job.request_now(self._clock())
            self._wake()

    async def _save_in_background(self, config: str) -> None:
        await self._installer.confirm(config)
        self._wake_for_write()

    async def _write(self, outcome: Outcome) -> bool:
        written = await self._verdicts.attempt(self._installer.follow(outcome.text), outcome)
        if written is None:
            return False
        warnings = warnings_without_values(self._warnings.of_check(written.warnings))
        log.info("config_file.updated", bytes=len(outcome.text), warnings=warnings)
        self._on_file_current(outcome.desired)
        return True

    def _may_write(self, outcome: Outcome) -> bool:
        return self._verdicts.can_start_from(outcome) and not self._retries.is_backing_off(is_reload=False)

    def _skip_write(self, desired: Desired) -> None:
        self._job.cancel()
        self._on_file_current(desired)

    def _on_file_current(self, desired: Desired) -> None:
        self.record_installed(desired)
        self._retries.on_file_current()

    def _is_on_disk(self, desired: Desired) -> bool:
        """Return whether the file holds this desired state.

        After one match, desired states are compared instead of texts. A change then costs no join of the whole file.
        """
        config = self._disk.read()
        last = self._last_match
        if last is None or config is not last.config:
            return self._has_text_of(desired)
        is_same = last.desired.has_text_of(desired)
        if is_same:
            self._last_match = _Match(config, desired)
        return is_same

    def _has_text_of(self, desired: Desired) -> bool:
        """Compare the whole text, which may be the same although servers differ, such as in an unused tag."""
        config = self._disk.read()
        is_same = config == desired.text
        if is_same:
            self._last_match = _Match(config, desired)
        return is_same

    def _changes_services(self, desired: Desired) -> bool:
        """Return whether services or routes change. These are written at once, since a new daemon reads them there."""
        installed = self._installed
        if installed is None:
            return False
        old_routes = installed.contents and installed.contents.hosts
        new_routes = desired.contents and desired.contents.hosts
        has_other_routes = old_routes is not new_routes and old_routes != new_routes
        return installed.lines.keys() != desired.lines.keys() or has_other_routes

    # --- checking --------------------------------------------------------------------------------------------------

    def validate_soon(self, config: str) -> None:
        """Run `haproxy -c` in the background, so that a reload with this text need not."""
        self._start(self._validate_in_background(config))

    async def _validate_in_background(self, config: str) -> None:
        await self._installer.validate(config)
        self._wake_for_write()

    def check_files_soon(self, on_done: Callable[[float], object]) -> None:
        """Check the file with the files that it reads, so that HAProxy can restart; `on_done` gets the duration."""
        config = self._disk.read()
        if config is not None and (self._background is None or self._background.done()):
            self._start(self._check_files(self._background, config, on_done))

    async def _check_files(
        self, earlier: asyncio.Task[None] | None, config: str, on_done: Callable[[float], object]
    ) -> None:
        if earlier is not None:
            await earlier
        began_at = self._clock()
        self._referenced.needs_check = False
        try:
            await self._installer.follow(config)
        except ConfigRefused as error:
            self._installer.rejections.reject_changed(str(error), at_start=False)
        except ProxyError as error:
            log.warning("file.backup_failed", error=str(error), effect="changed files are checked by the next reload")
        on_done(self._clock() - began_at)
        self._wake()

    # --- the background --------------------------------------------------------------------------------------------

    async def rests_soon(self) -> bool:
        """Wait a moment for the operation in progress. Return False if it goes on; its end then wakes the loop."""
        task = self._background
        if task is not None and task is not self._slow and not task.done():
            await asyncio.wait({task}, timeout=self._patience_s)
            if not task.done():
                self._slow = task
                task.add_done_callback(lambda _: self._wake())
        if task is not None and not task.done():
            return False
        await self.wait_for_file()
        return True

    async def wait_for_file(self) -> None:
        if self._background is not None:
            task = self._background
            self._background = None
            await task

    async def close(self) -> None:
        if self._background is not None:
            self._background.cancel()
            await asyncio.wait({self._background})

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._background = asyncio.create_task(work, name="configuration file")

    def _wake_for_write(self) -> None:
        if self.is_write_pending:  # it may have become due meanwhile
            self._wake()
