"""Counts the reloads, and remembers how the last one has ended."""

from collections.abc import Callable
from dataclasses import dataclass

from rosterd.model import Reload
from rosterd.reconcile.journal.journal import shown_reasons
from rosterd.telemetry.metrics import Metrics


@dataclass(frozen=True, slots=True)
class LastReload:
    """The last reload that was tried. `error` is empty when it was proven; times are monotonic seconds."""

    at: float
    reasons: tuple[str, ...]
    error: str


class ReloadHistory:
    def __init__(self, metrics: Metrics, clock: Callable[[], float]) -> None:
        self.succeeded = 0
        self.failed = 0
        self.last: LastReload | None = None
        self._metrics = metrics
        self._clock = clock

    def count_success(self) -> None:
        self.succeeded += 1

    def count_failure(self, plan: Reload | None) -> None:
        self.failed += 1
        self._metrics.reload_failed(plan.reasons if plan else ())

    def record(self, plan: Reload, error: str) -> None:
        self.last = LastReload(self._clock(), tuple(shown_reasons(plan)), error)

    def last_since(self, began_at: float) -> LastReload | None:
        """Return the reload that was tried since this time; None if it was postponed."""
        return self.last if self.last is not None and self.last.at >= began_at else None
