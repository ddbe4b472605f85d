"""What a command that changes a project hands to `Session.carry_out`."""

import contextlib
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass

from rosterd_ctl.apply.migration import RunningMigration
from rosterd_ctl.checks.report import Report
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import Survey


@dataclass(frozen=True, slots=True)
class Question:
    """What the user has to agree to. An empty question is not asked."""

    changes: Sequence[str] = ()
    needs_project_name: bool = False
    """The change deletes data for good, so a plain yes is not enough."""
    report: Report | None = None
    """A release has this in place of `changes`."""


class Change(ABC):
    """A planned change to a project. The session calls these methods in this order."""

    @abstractmethod
    def question(self) -> Question:
        """Return what the user has to agree to."""

    def running_migrations(self) -> Sequence[RunningMigration]:
        """Return the migrations that have to end first."""
        return ()

    def prepare(self, stack: contextlib.ExitStack) -> None:  # noqa: B027  most changes have nothing to prepare
        """Do what needs no lock, while the locks are being taken. `stack` is closed after the locks."""

    @abstractmethod
    def is_still_valid(self, planned_for: Survey, locks: Sequence[Lock]) -> bool:
        """Return whether the agreed plan fits the hosts, which the session has read again under the locks."""

    def acting(self) -> contextlib.AbstractContextManager[None]:
        """Return a context for all that changes the hosts. It can tell what an error has left behind."""
        return contextlib.nullcontext()

    @abstractmethod
    def act(self, records: Records) -> None:
        """Make the change, under the locks."""

    @abstractmethod
    def verify(self) -> None:
        """Print the outcome, as the hosts show it. Raises CtlError unless that is the planned one."""
