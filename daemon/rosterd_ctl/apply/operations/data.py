"""Starts, replaces or restarts a data service, such as a database."""

from __future__ import annotations

from rosterd_ctl.apply.operations.base import Operation, Trial
from rosterd_ctl.apply.operations.handover import Handover
from rosterd_ctl.planning.plan import Action, Step
from rosterd_ctl.state.survey import read_host_state


class Data(Operation):
    """It commits itself as soon as the new container is up, since an older version may not read the data any more."""

    def __init__(self, trial: Trial, step: Step) -> None:
        super().__init__(trial, step)
        self._handover = Handover(trial.context.project, self.parts, trial.records.locks)

    @property
    def is_permanent(self) -> bool:
        return self._handover.is_committed

    def apply(self) -> None:
        match self.step.action:
            case Action.RESUME:
                self._resume()
            case Action.RESTART:
                self._restart()
            case _:
                self._replace()

    def revert(self) -> None:
        """Return to the old container, but only if the new one has not come up."""
        if not self.is_permanent:
            self._handover.revert(self.containers.start_old_on)

    def commit(self) -> None:
        self._handover.commit()

    def _resume(self) -> None:
        self.containers.adopt()
        self.containers.start_new()

    def _restart(self) -> None:
        self.containers.adopt_for_restart()
        self._record_new()
        self._handover.stop_old()
        self.containers.start_again()
        self._commit_once_up()

    def _replace(self) -> None:
        self.containers.create(self._trial.documents)
        self._record_new()
        self._handover.stop_old()
        self._copy_stored_files()
        self.containers.start_new()
        self._commit_once_up()

    def _commit_once_up(self) -> None:
        if self.containers.has_old:
            self._trial.await_steady(self.containers)
        else:
            self._trial.await_ready(self.containers)
        self.commit()
        self._record_data()

    def _record_data(self) -> None:
        """Store where the data lies, and which image has run on it."""
        context, records = self._trial.context, self._trial.records
        states = [read_host_state(host, context.project, records.ledger) for host in context.hosts]
        records.ledger = records.ledger.with_hosts(states)
        records.save()
