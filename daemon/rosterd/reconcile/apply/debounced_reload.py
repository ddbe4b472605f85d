"""The debounced reload: a burst of changes becomes one reload of HAProxy.

Each pass of the loop whose plan needs a reload calls `request`. The reload `is_ready` once the changes have paused and
there is room for another old worker. `reloader.py` then makes it.
"""

from collections.abc import Callable

import structlog

from rosterd.model import Desired, Reload
from rosterd.reconcile.apply.worker_limit import WorkerLimit
from rosterd.reconcile.debounce import DebounceTimes, Job
from rosterd.reconcile.journal.journal import shown_reasons
from rosterd.settings import ReloadSettings
from rosterd.system.process import free_memory_ratio
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

POSTPONE_S = 0.25
"""How often a postponed reload checks whether old workers have exited."""


class DebouncedReload:
    """The pending reload. `limits` returns the settings that apply at the moment."""

    def __init__(
        self,
        *,
        job: Job,
        worker_limit: WorkerLimit,
        limits: Callable[[], ReloadSettings],
        metrics: Metrics,
        clock: Callable[[], float],
    ) -> None:
        self.is_postponed = False
        """Whether the reload is due, and waits for old workers."""
        self.is_checked_ahead = False
        """Whether `haproxy -c` has run while this reload waits. A burst would outdate each further check."""
        self._job = job
        self._worker_limit = worker_limit
        self._limits = limits
        self._metrics = metrics
        self._clock = clock

    @property
    def due_at(self) -> float | None:
        return self._job.runs_at

    @property
    def target(self) -> Desired | None:
        """What the last request was for."""
        return self._job.target

    def request(self, desired: Desired, *, at_once: bool = False, quiet_s: float = 0.0) -> None:
        """Ask for a reload. `quiet_s` is how long nothing has changed already, which counts toward the debounce."""
        job = self._job
        limits = self._limits()
        if job.due_at is None:
            self.is_checked_ahead = False
        job.pace = DebounceTimes(limits.debounce_s, limits.max_delay_s, limits.min_interval_s)
        if at_once:
            job.request_now(self._clock())
        elif desired != job.target:
            job.request(self._clock() - quiet_s)
        job.target = desired

    async def is_ready(self, plan: Reload) -> bool:
        """Return whether the reload is due, and the old workers leave room for it."""
        if self.due_at is None or self.due_at > self._clock():
            return False
        if obstacle := await self._worker_limit.obstacle(plan.kind):
            self.postpone(plan, obstacle)
        return not obstacle

    def postpone(self, plan: Reload, obstacle: str) -> None:
        if not self.is_postponed:
            free = round(free_memory_ratio(), 3)
            log.warning("reload.postponed", reasons=shown_reasons(plan), error=obstacle, free_memory_ratio=free)
        self._set_postponed(True)
        self._job.not_before = self._clock() + POSTPONE_S

    def cancel(self) -> None:
        self._set_postponed(False)
        self._job.cancel()
        self._job.target = None

    def begin_interval(self) -> None:
        """Start the minimum interval until the next reload."""
        self._job.fired(self._clock())

    def _set_postponed(self, is_postponed: bool) -> None:  # noqa: FBT001  the value itself
        self.is_postponed = is_postponed
        self._metrics.reload_postponed.set(is_postponed)
