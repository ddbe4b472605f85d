"""Owns the history and the ledger while the project is locked."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.state import history_format, ledger
from rosterd_ctl.state.history import History, Layout, Release
from rosterd_ctl.state.ledger import Ledger, Replica


class Records:
    """A change to `ledger` is stored with the next write."""

    def __init__(self, history: History, known: Ledger, locks: Sequence[Lock]) -> None:
        self.history = history
        self.ledger = known
        self.locks = locks

    @property
    def release(self) -> Release:
        return self.history.releases[-1]

    def require_locks(self) -> None:
        in_parallel(Lock.require_held, self.locks)

    def begin(self, release: Release, layout: Layout) -> None:
        """Raises CtlError unless every host has stored it."""
        self.history = self.history.begun(release, layout)
        if errors := self._write():
            raise errors[0]

    def amend(self, release: Release) -> None:
        self.history = self.history.with_last(release)
        self.save()

    def add_replicas(self, replicas: Iterable[Replica]) -> None:
        """Record containers before they start, so that they can be retired if their host is lost."""
        self.ledger = self.ledger.with_replicas(replicas)
        self.save()

    def save(self) -> None:
        """One host that has it is enough, since the newest copy counts. Raises CtlError."""
        errors = self._write()
        if len(errors) == len(self.locks):
            raise errors[0]

    def _write(self) -> list[CtlError]:
        def write(lock: Lock) -> CtlError | None:
            try:
                lock.write_records(**texts)
            except CtlError as error:
                return error
            return None

        self.ledger = replace(self.ledger, serial=self.ledger.serial + 1)
        texts = {"history": history_format.text_of(self.history), "ledger": ledger.text_of(self.ledger)}
        return [error for error in in_parallel(write, self.locks) if error]
