"""Brings edits of the settings and the template into the loop, and tells the service manager about them."""

from collections.abc import Callable

from rosterd.config.editing.edits import Edits
from rosterd.reconcile.journal.journal import Journal
from rosterd.reconcile.startup import Startup
from rosterd.reconcile.state.membership import Membership
from rosterd.system.sd_notify import Notifier


class EditReader:
    def __init__(
        self,
        *,
        edits: Edits,
        membership: Membership,
        startup: Startup,
        notifier: Notifier,
        journal: Journal,
        clock: Callable[[], float],
    ) -> None:
        self._edits = edits
        self._membership = membership
        self._startup = startup
        self._notifier = notifier
        self._journal = journal
        self._clock = clock
        self._read_at = clock()
        self._must_reread = False

    def request_reread(self) -> None:
        """Have the next pass read the files even if they have not changed."""
        self._must_reread = True

    def read(self) -> bool:
        """Put a new edit on trial. Return whether there is one, or an operator has asked for another try."""
        self._read_at = self._clock()
        is_reread = self._must_reread
        self._must_reread = False
        if is_reread:
            if self._startup.is_complete:
                self._notifier.reloading()
            self._edits.read_anyway()
        has_edit = self._edits.take(self._membership.table)
        if has_edit:
            self._read_at = self._edits.read_at
            self._journal.begin("file")
        if self._startup.is_complete and not self._edits.are_under_way:
            self._notifier.ready()
        return has_edit or is_reread

    def quiet_s(self) -> float:
        """Return the time since this pass has read its inputs; 0 while a further edit is being read."""
        return 0.0 if self._edits.are_under_way else self._clock() - self._read_at
