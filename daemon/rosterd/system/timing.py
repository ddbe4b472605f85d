"""Debounce and exponential back-off. Pure: time and randomness are arguments."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass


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


def backoff(first: float, maximum: float, jitter: Callable[[], float]) -> Iterator[float]:
    """Yield waits in seconds without end: doubling from `first` up to `maximum`, each shortened by up to a half.

    `jitter` returns a number in [0, 1), as `random.Random.random` does; it prevents many daemons that lost the same
    peer from reconnecting at the same moment.
    """
    wait = first
    while True:
        yield min(wait, maximum) * (1.0 - jitter() / 2.0)
        wait = min(wait * 2.0, maximum)
