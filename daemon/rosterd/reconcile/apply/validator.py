"""Has `haproxy -c` run in the background before a reload or an edit, so that no change of servers waits for it.

| the last validation | the step that asks |
|---|---|
| ends within `PATIENCE_S` | goes on in the same pass |
| still runs | waits, and its end wakes the loop |
| has passed with other servers | goes on: server lines are ours, and the reload proves them |
| is of another structure, or a file has changed since | waits for another |
| is the second in vain | goes on, and validates within the pass |
"""

from typing import Final

from rosterd.config.rollout import EditRollout
from rosterd.model import Desired
from rosterd.proxy.installer import Installer
from rosterd.proxy.validation import VALIDATION_HOLDS_S
from rosterd.reconcile.apply.config_writer import ConfigWriter
from rosterd.reconcile.state.outcome import Outcome
from rosterd.reconcile.verdicts.verdicts import Verdicts

PATIENCE_S: Final = 0.05
"""Enough for a small configuration, which then needs no further pass."""

MAX_TRIES: Final = 2
"""A file that is rewritten faster than HAProxy reads it would otherwise keep every reload waiting."""


class Validator:
    def __init__(self, *, writer: ConfigWriter, installer: Installer, rollout: EditRollout, verdicts: Verdicts) -> None:
        self.is_awaited = False
        """Whether the last step that has asked must wait."""
        self._writer = writer
        self._installer = installer
        self._validation = installer.validation
        self._rollout = rollout
        self._verdicts = verdicts
        self._last: Desired | None = None
        """What the last validation was begun for."""
        self._tries = 0
        self._is_asked = False

    async def is_done(self, desired: Desired) -> bool:
        """Return whether the step toward `desired` can go on. That step also judges a validation that has failed."""
        self._is_asked = self.is_awaited = True
        while await self._writer.rests_soon():
            if await self._holds_for(desired) or self._tries == MAX_TRIES:
                self._reset()
                return True
            self._tries += 1
            self._begin(desired)
        return False

    async def is_valid(self, outcome: Outcome) -> bool:
        """Return whether commands may be sent for this revision. An edit on trial must pass `haproxy -c` once."""
        revision = outcome.revision
        if not self._rollout.needs_validation(revision):
            return True
        if not await self.is_done(outcome.desired):
            self._rollout.note_validation(revision, is_running=True)
            return False
        has_passed = await self._verdicts.attempt(self._installer.check(outcome.text), outcome) is not None
        self._rollout.note_validation(revision, is_running=False, has_passed=has_passed)
        return has_passed

    def begin_ahead(self, desired: Desired, wait_s: float) -> bool:
        """Validate for a reload in `wait_s`, if that would still hold then. Return whether it does.

        A long validation has to end before the reload, which would wait for it even if a further edit outdates it.
        """
        ends_soon = self._validation.last_took_s < max(wait_s, PATIENCE_S)
        if self._writer.is_busy or not ends_soon or wait_s > VALIDATION_HOLDS_S / 2:
            return False
        self._begin(desired)
        return True

    def end_pass(self) -> None:
        """Forget a step that no longer asks."""
        if not self._is_asked:
            self._reset()
        self._is_asked = False

    async def _holds_for(self, desired: Desired) -> bool:
        if self._last is not None and desired.differs_only_in_servers(self._last):
            self._validation.extend(self._last.text, to=desired.text)
            self._last = desired
        return await self._validation.holds_for(desired.text)

    def _begin(self, desired: Desired) -> None:
        self._last = desired
        self._writer.validate_soon(desired.text)

    def _reset(self) -> None:
        self.is_awaited = False
        self._tries = 0
