"""Tells the files of a container's start from those that it has stored since. Pure.

A successor writes the files of a start again, so their loss stops no command. All times are by the host's clock.
"""

from __future__ import annotations

from dataclasses import dataclass

from rosterd_ctl.checks.stored_files import is_named_as_database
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
        latest = written_at + 1 if written_at.is_integer() else written_at  # `docker cp` and tar cut off the fraction
        if latest <= self.served_at:
            return True
        if self.started_at <= self.served_at or is_named_as_database(path):  # a restart touches a database with rows
            return False
        # Docker notes the time of a start only once the program runs.
        return self.started_at - 1 <= written_at <= self.started_at + (self.served_at - self.created_at)


def assumed_end_of_start(created_at: float, released_at: float) -> float:
    """Return when a container has first served, if the ledger does not know. `released_at` is of the last release."""
    return min(released_at, created_at + START_S) if released_at > created_at else created_at + START_S
