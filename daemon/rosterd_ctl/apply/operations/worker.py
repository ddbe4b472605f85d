"""Replaces a worker: a service that has no route, and whose container holds no data of its own."""

from __future__ import annotations

from rosterd_ctl.apply.operations.base import Operation, Trial
from rosterd_ctl.apply.operations.handover import Handover
from rosterd_ctl.planning.plan import Action, Step


class Worker(Operation):
    """Two versions never run side by side. The new one passes if it stays up."""

    def __init__(self, trial: Trial, step: Step) -> None:
        super().__init__(trial, step)
        self._handover = Handover(trial.context.project, self.parts, trial.records.locks)

    @property
    def follows_sites(self) -> bool:
        """True for a worker that runs. One that is missing starts at once, since a site may need it."""
        return self.step.action is Action.REPLACE

    @property
    def is_optional(self) -> bool:
        """True in the rollback of a site, since undoing that would bring the bad site back."""
        release = self._trial.records.release
        return bool(release.rollback_to and release.replaced_sites)

    def apply(self) -> None:
        self.containers.create(self._trial.documents)
        self._record_new()
        self._handover.stop_old()
        self.containers.start_new()

    def revert(self) -> None:
        self._handover.revert(self.containers.start_old_on)

    def commit(self) -> None:
        self._handover.commit()
