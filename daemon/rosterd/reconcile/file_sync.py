"""HAProxy's configuration file follows what HAProxy runs, so that a restart of HAProxy starts from the truth.

Rules:

- The file follows without a reload where HAProxy needs none, or is not there to be reloaded.
- After changes at run time it is written once these pause, or after the longest delay; at once where HAProxy might
  start from it at any moment, and where a service came or went.
- Among thousands of servers an update takes a second. After changes at run time it runs beside the loop, which goes on
  with the next ones: these need another update. One thing at a time is done with the file; whatever else needs the file
  waits for its end.
- A text that is known to fail is never written; see `attempts.py`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import structlog

from rosterd.config.rollout import Rollout
from rosterd.errors import ConfigFileError
from rosterd.model import Desired
from rosterd.model.fingerprint import Generation, of_desired
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.diagnostics import KnownWarnings
from rosterd.proxy.installer import Installer
from rosterd.reconcile.attempts import Attempts
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.reloader import Reloader
from rosterd.settings import ReloadSettings
from rosterd.system.timing import Debounce, DebounceTimes

log = structlog.get_logger(__name__)


class FileSync:
    """Keeps the file up to date."""

    def __init__(  # noqa: PLR0913  each is a part of the daemon
        self,
        *,
        attempts: Attempts,
        reloader: Reloader,
        rollout: Rollout,
        file: ConfigFile,
        installer: Installer,
        warnings: KnownWarnings,
        again: Callable[[], object],
        clock: Callable[[], float],
    ) -> None:
        """Start with a file of unknown content; `clock` is monotonic seconds.

        `again` requests a further turn.
        """
        self.generation: Generation | None = None
        """What the file says, of all that was ever desired; None while that is not known."""
        self._on_disk: Desired | None = None
        self._attempts = attempts
        self._reloader = reloader
        self._rollout = rollout
        self._file = file
        self._installer = installer
        self._warnings = warnings
        self._again = again
        self._clock = clock
        self._debounce = Debounce(_pace(attempts.pace))
        self._wanted: Desired | None = None
        """The last state for which the file was to be written."""
        self._compared: tuple[str | None, Desired | None] = None, None
        """A text that the file had, and the state of which it is the text."""
        self._beside: asyncio.Task[None] | None = None
        """What is done with the file beside the loop; kept until the loop has seen its end."""
        self._is_updating = False

    @property
    def due_at(self) -> float | None:
        """When a change of the file is to be done; None while none waits.

        A change that was due and not made waits for a plan that lets it be made, not for a time.
        """
        due_at = self._debounce.due_at
        if due_at is None or max(due_at, self._attempts.file_at) <= self._clock():
            return None
        return max(due_at, self._attempts.file_at)

    @property
    def is_pending(self) -> bool:
        """True if the file does not say yet what HAProxy runs, and waits to be written."""
        return self._is_updating or self._debounce.due_at is not None

    @property
    def has_file(self) -> bool:
        """True if there is a file for HAProxy to start from; one that cannot be read is there."""
        try:
            return self._file.read() is not None
        except ConfigFileError:
            return True

    async def follow_in_time(self, outcome: Outcome) -> None:
        """Have the file updated once nothing more changes for a moment: HAProxy runs what it should already."""
        if self._rollout.last_good is None:
            await self.follow(outcome)
            return
        if self._beside is not None and self._beside.done():
            await self.settle()
        desired, now, last = outcome.desired, self._clock(), self._wanted
        if not self._is_updating and self._is_on_disk(desired):
            self._on_up_to_date(desired)
            return
        self._debounce.pace = _pace(self._attempts.pace)
        # It has changed, or was put back after a reload that failed.
        if last is None or not self.is_pending or not last.has_text_of(desired):
            self._wanted = desired
            self._debounce.request(now)
        if self._beside is None and (self._debounce.is_due(now) or self._has_other_services(desired)):
            if self.text_on_disk() == desired.text:
                self._on_up_to_date(desired)
            elif self._attempts.may_write(outcome):
                self._debounce.cancel()  # what changes from now on needs another update
                self._is_updating = True
                self._begin(self._update(outcome))

    async def follow(self, outcome: Outcome) -> None:
        """Update the file now, so that HAProxy can start from it at any moment."""
        await self.settle()
        desired = outcome.desired
        if self._is_on_disk(desired) or self.text_on_disk() == desired.text:
            self._on_up_to_date(desired)
            return
        self._wanted = desired
        if self._attempts.may_write(outcome) and await self._write(outcome):
            self._debounce.cancel()
            if self._rollout.last_good is None and not self._installer.has_good:
                # No HAProxy has run anything yet; that it accepts the text is the best proof to be had.
                self._rollout.prove(outcome.blueprint)

    async def settle(self) -> None:
        """Wait for the end of what is done with the file beside the loop."""
        if self._beside is not None:
            beside, self._beside = self._beside, None
            await beside

    async def end(self) -> None:
        """End what is done with the file beside the loop, finished or not."""
        if self._beside is not None:
            self._beside.cancel()
            await asyncio.wait({self._beside})

    async def is_accepted(self, outcome: Outcome) -> bool:
        """Return whether HAProxy could start from this text; if not, the edit that made it is rejected."""
        await self.settle()
        return await self._attempts.run(outcome, self._installer.check(outcome.text), None) is not None

    async def follow_on_stop(self, outcome: Outcome) -> None:
        """Update the file whatever failed before: the daemon stops, and there is no later time."""
        self._attempts.put_first()
        await self.follow(outcome)

    def keep_as_good(self, desired: Desired) -> None:
        """Keep the text that HAProxy is seen to run as the last known good one, once the file holds it."""
        text = self.text_on_disk()
        if text is None or self._beside is not None or self._file.is_marked(text):
            return
        if self._is_on_disk(desired):
            self._begin(self._keep(text))

    def note_installed(self, desired: Desired) -> None:
        """Note what the file says, and since when."""
        if desired is not self._on_disk:
            unweighted = self._rollout.last_good_or_candidate.own_weights
            self.generation = of_desired(desired, self._clock(), self.generation, self._on_disk, unweighted)
            self._on_disk = desired
            self._is_on_disk(desired)  # so that the next change need not compare texts

    def text_on_disk(self) -> str | None:
        """Return what HAProxy would start from; None when there is no file, or it cannot be read."""
        try:
            return self._file.read()
        except ConfigFileError as error:
            self._attempts.on_unreadable_file(error)
            return None

    def good_text(self) -> str | None:
        """Return the last text that HAProxy was proven to run; None when there is none, or it cannot be read."""
        return self._file.known_good()

    def _begin(self, work: Coroutine[Any, Any, None]) -> None:
        self._beside = asyncio.create_task(work, name="configuration file")

    async def _update(self, outcome: Outcome) -> None:
        is_written = False
        try:
            is_written = await self._write(outcome)
        finally:
            self._is_updating = False
            if not is_written:
                self._debounce.request_now(self._clock())  # it is still due
            self._again()

    async def _keep(self, text: str) -> None:
        await self._installer.confirm(text)
        if self.is_pending:
            self._again()

    async def _write(self, outcome: Outcome) -> bool:
        """Write the text if HAProxy accepts it; return whether the file has it."""
        text = outcome.text
        followed = await self._attempts.run(outcome, self._installer.follow(text), None)
        if followed is None:
            return False
        log.info("config_file.updated", bytes=len(text), warnings=list(self._warnings.of_check(followed.warnings)))
        self._on_written(outcome.desired)
        return True

    def _is_on_disk(self, desired: Desired) -> bool:
        """Return whether the file has this text; once texts were equal, what they are made from is compared instead."""
        text, (known, made_from) = self.text_on_disk(), self._compared
        is_same = made_from.has_text_of(desired) if made_from and text is known else text == desired.text
        if is_same:
            self._compared = text, desired
        return is_same

    def _has_other_services(self, desired: Desired) -> bool:
        """Return whether a service came or went: a daemon that starts anew learns from the file which HAProxy has."""
        on_disk = self._on_disk
        return on_disk is not None and {each.service for each in on_disk.backends} != {
            each.service for each in desired.backends
        }

    def _on_up_to_date(self, desired: Desired) -> None:
        """Note that the file has the text already."""
        self._on_written(desired)
        self._debounce.cancel()

    def _on_written(self, desired: Desired) -> None:
        """End what failed before, unless a reload is still wanted."""
        self.note_installed(desired)
        if not self._reloader.is_wanted:
            self._attempts.on_all_done()


def _pace(settings: ReloadSettings) -> DebounceTimes:
    return DebounceTimes(settings.file_debounce_s, settings.file_max_delay_s, 0.0)
