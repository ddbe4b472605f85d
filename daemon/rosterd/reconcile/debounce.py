"""Debouncing: a burst of requests becomes one action. Pure."""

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
        self._first_request_at: float | None = None
        self._last_request_at = 0.0
        self._is_immediate = False
        self._fired_at: float | None = None

    @property
    def due_at(self) -> float | None:
        """When the action is due; None while none is pending."""
        if self._first_request_at is None:
            return None
        if self._is_immediate:
            return self._first_request_at
        quiet_at = self._last_request_at + self.pace.debounce_s
        deadline = self._first_request_at + self.pace.max_delay_s
        due = min(quiet_at, deadline)
        if self._fired_at is None:
            return due
        return max(due, self._fired_at + self.pace.min_interval_s)

    def request(self, now: float) -> None:
        if self._first_request_at is None:
            self._first_request_at = self._last_request_at = now
        self._last_request_at = max(self._last_request_at, now)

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
        self._fired_at = now

    def cancel(self) -> None:
        self._first_request_at = None
        self._is_immediate = False


class Job(Debounce):
    """A debounced reload or file write, which a back-off may delay further."""

    def __init__(self, now: float) -> None:
        super().__init__(DebounceTimes(0.0, 0.0, 0.0))
        self.target: Desired | None = None
        self.not_before = now
        """The end of the back-off."""

    @property
    def runs_at(self) -> float | None:
        due_at = self.due_at
        return None if due_at is None else max(due_at, self.not_before)
