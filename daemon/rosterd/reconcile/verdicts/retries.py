"""When the next write and the next reload may be tried, after one has failed. Pure."""

from collections.abc import Callable, Iterator

from rosterd.reconcile.debounce import Job
from rosterd.settings import ReloadSettings
from rosterd.system.timing import backoff


class Retries:
    """The back-off grows until an attempt succeeds. An edit on trial has its own, so that it delays nothing else."""

    def __init__(
        self,
        *,
        write: Job,
        reload: Job,
        limits: Callable[[], ReloadSettings],
        clock: Callable[[], float],
        jitter: Callable[[], float],
    ) -> None:
        self.error = ""
        """Why the revision in force cannot be applied; empty if it can. An edit's error is in the rollout."""
        self._write = write
        self._reload = reload
        self._limits = limits
        self._clock = clock
        self._jitter = jitter
        self._delays = self._new_delays()
        self._delays_of_edit = self._new_delays()

    def is_backing_off(self, *, is_reload: bool) -> bool:
        return self._clock() < self._job(is_reload=is_reload).not_before

    def back_off(self, error: str, *, is_reload: bool) -> float:
        """Delay the next reload, or else the next write, and return the delay."""
        delay_s = next(self._delays)
        self.error = error
        self._job(is_reload=is_reload).not_before = self._clock() + delay_s
        return delay_s

    def back_off_both(self) -> None:
        self._reload.not_before = self._write.not_before = self._clock() + next(self._delays)

    def next_delay_of_edit(self) -> float:
        return next(self._delays_of_edit)

    def on_unreadable_file(self, error: str) -> None:
        self.error = error  # it may clear up by itself, so there is no back-off

    def on_file_current(self) -> None:
        """End the error, unless a reload has yet to succeed."""
        if self.error and self._reload.target is None:
            self.error = ""
            self._delays = self._new_delays()

    def allow_write(self) -> None:
        self._write.not_before = self._clock()

    def allow_both(self) -> None:
        self._reload.not_before = self._write.not_before = self._clock()
        self._delays = self._new_delays()

    def restart_for_edit(self) -> None:
        self._delays_of_edit = self._new_delays()

    def _job(self, *, is_reload: bool) -> Job:
        return self._reload if is_reload else self._write

    def _new_delays(self) -> Iterator[float]:
        limits = self._limits()
        return backoff(limits.backoff_first_s, limits.backoff_max_s, self._jitter)
