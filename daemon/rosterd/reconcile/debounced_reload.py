"""The debounced reload: a burst of changes becomes one reload of HAProxy.

Each pass of the loop whose plan needs a reload calls `request`. The reload `is_ready` once the changes have paused and
there is room for another old worker, and `run` then makes it. `config_updater` deals with a reload that fails.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import structlog

from rosterd.errors import ProxyError, ReloadPostponed
from rosterd.model import Desired, Reload
from rosterd.proxy.installer import Applied, Installer
from rosterd.reconcile.journal import shown_reasons
from rosterd.reconcile.state import LastReload
from rosterd.settings import ReloadSettings
from rosterd.system.process import free_memory_ratio
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

POSTPONE_S = 0.25
"""How often a postponed reload checks whether old workers have exited."""

SHORT_OF_MEMORY_S = 30.0
"""How long the newest old worker has to finish its requests before a reload ends it for lack of memory."""


@dataclass(frozen=True, slots=True)
class DebounceTimes:
    """With `debounce_s` 0, the first request acts."""

    debounce_s: float
    max_delay_s: float
    min_interval_s: float


class Debounce:
    """An action that is due `debounce_s` after the last request, but at most `max_delay_s` after the first.

    Two actions are at least `min_interval_s` apart. `now` is monotonic seconds.
    """

    def __init__(self, pace: DebounceTimes) -> None:
        self.pace = pace
        self._first: float | None = None
        self._last = 0.0
        self._is_immediate = False
        self._fired: float | None = None

    @property
    def due_at(self) -> float | None:
        """When the action is due; None while none is pending."""
        if self._first is None:
            return None
        settled = self._last + self.pace.debounce_s
        if self._is_immediate:
            return self._first
        due = min(settled, self._first + self.pace.max_delay_s)
        if self._fired is None:
            return due
        return max(due, self._fired + self.pace.min_interval_s)

    def request(self, now: float) -> None:
        if self._first is None:
            self._first = self._last = now
        self._last = max(self._last, now)

    def request_now(self, now: float) -> None:
        """Make the action due at once, ignoring all three times: for the first complete state, and for a rollback."""
        self.request(now)
        self._is_immediate = True

    def is_due(self, now: float) -> bool:
        due = self.due_at
        return due is not None and due <= now

    def fired(self, now: float) -> None:
        """Record an attempt: nothing is pending any more, and the minimum interval starts."""
        self.cancel()
        self._fired = now

    def cancel(self) -> None:
        self._first = None
        self._is_immediate = False


class Job(Debounce):
    """A debounced reload or file write, which a back-off may delay further."""

    def __init__(self, now: float) -> None:
        super().__init__(DebounceTimes(0.0, 0.0, 0.0))
        self.target: Desired | None = None
        self.not_before = now

    @property
    def runs_at(self) -> float | None:
        due_at = self.due_at
        return None if due_at is None else max(due_at, self.not_before)


class DebouncedReload:
    """The pending reload. `limits` returns the settings that apply at the moment."""

    def __init__(
        self, installer: Installer, limits: Callable[[], ReloadSettings], metrics: Metrics, clock: Callable[[], float]
    ) -> None:
        self.job = Job(clock())
        self.is_postponed = False
        self.last: LastReload | None = None
        self._installer = installer
        self._limits = limits
        self._metrics = metrics
        self._clock = clock

    def request(self, desired: Desired, *, at_once: bool, quiet_s: float) -> None:
        """Ask for a reload. `quiet_s` is how long nothing has changed already, which counts toward the debounce."""
        job, limits = self.job, self._limits()
        job.pace = DebounceTimes(limits.debounce_s, limits.max_delay_s, limits.min_interval_s)
        if at_once:
            job.request_now(self._clock())
        elif desired != job.target:
            job.request(self._clock() - quiet_s)
        job.target = desired

    async def is_ready(self, plan: Reload) -> bool:
        """Return whether the reload is due, and the old workers leave room for it."""
        runs_at = self.job.runs_at
        if runs_at is None or runs_at > self._clock():
            return False
        try:
            if not self.ends_oldest():
                await self._installer.ready_processes(self.max_old_workers())
        except ReloadPostponed as error:
            self._postpone(plan, error)
            return False
        except ProxyError:
            pass  # the reload runs into the same error, and reports it
        return True

    async def run(self, config: str, plan: Reload, detour: str | None) -> Applied:
        """Validate, install and load a configuration, after `detour` if there is one. Raises as `Installer.reload`."""
        reload = self._installer.reload if detour is None else partial(self._installer.reload_by, detour)
        try:
            return await reload(config, self.max_old_workers(), ends_oldest=self.ends_oldest())
        except ReloadPostponed as error:
            self._postpone(plan, error)
            raise

    def finish(self) -> None:
        """Start the minimum interval, whether the reload has succeeded or failed."""
        self.cancel()
        self.job.fired(self._clock())

    def cancel(self) -> None:
        self._set_postponed(False)
        self.job.cancel()
        self.job.target = None

    def record(self, plan: Reload, error: str) -> None:
        self.last = LastReload(self._clock(), tuple(shown_reasons(plan)), error)

    # --- room among the old workers --------------------------------------------------------------------------------

    def max_old_workers(self) -> int:
        limits = self._limits()
        return 1 if free_memory_ratio() < limits.min_free_memory_ratio else limits.max_old_workers

    def ends_oldest(self) -> bool:
        limits, last = self._limits(), self.last
        if limits.on_worker_limit == "wait":
            return False
        is_recent = last is not None and self._clock() < last.at + SHORT_OF_MEMORY_S
        return not (is_recent and free_memory_ratio() < limits.min_free_memory_ratio)

    def _postpone(self, plan: Reload, error: ReloadPostponed) -> None:
        if not self.is_postponed:
            free = round(free_memory_ratio(), 3)
            log.warning("reload.postponed", reasons=shown_reasons(plan), error=str(error), free_memory_ratio=free)
        self._set_postponed(True)
        self.job.not_before = self._clock() + POSTPONE_S

    def _set_postponed(self, is_postponed: bool) -> None:  # noqa: FBT001  the value itself
        self.is_postponed = is_postponed
        self._metrics.reload_postponed.set(is_postponed)
