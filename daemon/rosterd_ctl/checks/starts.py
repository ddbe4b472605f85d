"""Tells the files of a container's start from those that it has stored since. Pure.

A successor writes the files of a start again, so their loss stops no command. All times are by the host's clock.
"""

from dataclasses import dataclass

from rosterd_ctl.checks.stored_files import is_named_as_generated
from rosterd_ctl.state.ledger import START_S


@dataclass(frozen=True, slots=True)
class Starts:
    """The first and the latest start of one container."""

    created_at: float
    served_at: float
    """The end of the first start."""
    started_at: float
    """The beginning of the latest start."""

    def have_written(self, path: str, written_at: float) -> bool:
        """Return whether a file's last write belongs to a start."""
        if is_named_as_generated(path):
            return self.include(written_at)
        return self._is_in_first(written_at)  # a later start may rewrite a store, with all of its rows

    def include(self, moment: float) -> bool:
        return self._is_in_first(moment) or self._is_in_latest(moment)

    def _is_in_first(self, moment: float) -> bool:
        latest = moment + 1 if moment.is_integer() else moment  # `docker cp` and tar cut off the fraction
        return latest <= self.served_at

    def _is_in_latest(self, moment: float) -> bool:
        if self.started_at <= self.served_at:
            return False
        # Docker notes the time of a start only once the program runs.
        return self.started_at - 1 <= moment <= self.started_at + (self.served_at - self.created_at)


def assumed_end_of_start(created_at: float, released_at: float) -> float:
    """Return when a container has first served, if the ledger does not know. `released_at` is of the last release."""
    return min(released_at, created_at + START_S) if released_at > created_at else created_at + START_S
