"""Debouncing: a burst of requests becomes one action. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from rosterd.model import Desired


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
