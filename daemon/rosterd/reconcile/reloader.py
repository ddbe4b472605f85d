"""When HAProxy is reloaded, and the account of it.

Rules:

- A reload waits for quiet; the first complete state and a retry do not.
- While too many old workers live, a reload waits; that is no failure. While memory is short, one is too many.
- What follows from a failure is in `attempts.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from enum import Enum

import structlog

from rosterd.config.revision import ConfigRevision
from rosterd.errors import ProxyError, ReloadFailed, ReloadPostponed
from rosterd.model import Desired, Reload
from rosterd.proxy.config_text.diagnostics import KnownWarnings
from rosterd.proxy.installer import Applied, Installer
from rosterd.reconcile.attempts import Attempts
from rosterd.reconcile.journal import shown_reasons
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.report import LastReload
from rosterd.settings import ReloadSettings
from rosterd.system.process import free_memory_ratio
from rosterd.system.timing import Debounce, DebounceTimes

log = structlog.get_logger(__name__)

POSTPONE_S = 0.25
"""How long a reload waits before it is asked again whether old workers have ended."""


class Postponed(Enum):
    """A reload that waits, since too many old workers live: no failure, and nothing to draw consequences from."""

    POSTPONED = "postponed"


class Reloader:
    """Reloads HAProxy, debounced."""

    def __init__(
        self, *, attempts: Attempts, installer: Installer, warnings: KnownWarnings, clock: Callable[[], float]
    ) -> None:
        """Start idle; `clock` is monotonic seconds."""
        self.reloads = 0
        self.last_reload: LastReload | None = None
        self._attempts = attempts
        self._installer = installer
        self._warnings = warnings
        self._clock = clock
        self._debounce = Debounce(_pace(attempts.pace))
        self._wanted: Desired | None = None
        self._is_postponed = False

    @property
    def is_wanted(self) -> bool:
        """True if a reload waits for its time."""
        return self._wanted is not None

    @property
    def due_at(self) -> float | None:
        """When the waiting reload is to be done; None while none waits."""
        due_at = self._debounce.due_at
        return None if due_at is None else max(due_at, self._attempts.reload_at)

    @property
    def is_due(self) -> bool:
        """True if the waiting reload is to be done now."""
        now = self._clock()
        return self._debounce.is_due(now) and now >= self._attempts.reload_at

    def cancel(self) -> None:
        """Forget the waiting reload: HAProxy runs what is desired, or nothing can be decided."""
        self._debounce.cancel()
        self._wanted = None

    def request(self, desired: Desired) -> None:
        """Have HAProxy reloaded, once nothing more changes for a moment."""
        self._debounce.pace = _pace(self._attempts.pace)
        if desired != self._wanted:
            self._wanted = desired
            self._debounce.request(self._clock())

    def request_now(self, desired: Desired) -> None:
        """Have HAProxy reloaded without waiting for quiet."""
        self._wanted = desired
        self._debounce.request_now(self._clock())

    async def has_to_wait(self, plan: Reload) -> bool:
        """Return whether too many old workers live; the reload is then due again in a moment."""
        try:
            await self._installer.ready_processes(self._max_old_workers())
        except ReloadPostponed as error:
            self._postpone(plan, error)
            return True
        except ProxyError:
            return False  # the attempt meets the same error, and reports it
        return False

    async def reload(self, outcome: Outcome, plan: Reload, aside: str | None = None) -> Applied | Postponed | None:
        """Reload; returns None when it failed, `POSTPONED` when it has to wait.

        The caller looks at what HAProxy runs then, and calls `took_effect` or `had_no_effect`. `aside` is the same
        configuration with the runtime socket at another path, where a new worker has to make the socket anew.
        """
        max_old_workers, text = self._max_old_workers(), outcome.text
        if aside is None:
            action = self._installer.reload(text, max_old_workers)
        else:
            action = self._installer.reload_by(aside, text, max_old_workers)
        try:
            applied = await self._attempts.run(outcome, action, plan)
        except ReloadPostponed as error:
            self._postpone(plan, error)
            return Postponed.POSTPONED
        self._is_postponed = False
        self._debounce.fired(self._clock())
        self._wanted = None
        if applied is None:
            self._record(plan)
            return None
        return replace(applied, warnings=self._warnings.of_reload(applied.warnings))

    def _max_old_workers(self) -> int:
        pace = self._attempts.pace
        return 1 if free_memory_ratio() < pace.min_free_memory_ratio else pace.max_old_workers

    def took_effect(self, plan: Reload) -> None:
        """Note that HAProxy is seen to run what the reload was for."""
        self.reloads += 1
        self._record(plan)

    def had_no_effect(self, blueprint: ConfigRevision, plan: Reload, error: ReloadFailed) -> None:
        """Note that a new worker runs, but not what the reload was for."""
        self._attempts.on_no_effect(blueprint, plan, error)
        self._record(plan)

    def _postpone(self, plan: Reload, error: ReloadPostponed) -> None:
        """Ask again in a moment; logged once."""
        if not self._is_postponed:
            free = round(free_memory_ratio(), 3)
            log.warning("reload.postponed", reasons=shown_reasons(plan), error=str(error), free_memory_ratio=free)
        self._is_postponed = True
        self._attempts.on_postponed(POSTPONE_S)

    def _record(self, plan: Reload) -> None:
        self.last_reload = LastReload(self._clock(), tuple(shown_reasons(plan)), self._attempts.last_failure)


def _pace(settings: ReloadSettings) -> DebounceTimes:
    return DebounceTimes(settings.debounce_s, settings.max_delay_s, settings.min_interval_s)
