"""Replaces a worker: a service that has no route, and whose container holds no data of its own."""

from __future__ import annotations

from collections.abc import Collection

from rosterd_ctl.apply.operations.base import Operation, Trial
from rosterd_ctl.apply.operations.handover import Handover
from rosterd_ctl.console import print_message
from rosterd_ctl.planning.plan import Action, Step
from rosterd_ctl.waiting import wait_until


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

    def await_ready(self, services: Collection[str]) -> None:
        """Also wait for the end of a job among these services. It may be a migration that the file does not declare."""
        super().await_ready(services)
        if self.name not in services or not self._trial.records.history.is_job(self.name):
            return

        def has_ended() -> bool:
            self._trial.check_sites()
            self.require_alive()
            return all(container.has_completed for _, container in self.containers.inspect_new())

        if has_ended():
            return
        print_message(f"{self.name}: waiting for its end")
        limit_s = self._trial.start_limit_s(self.containers)
        if not wait_until(has_ended, limit_s=limit_s):
            print_message(f"{self.name}: going on after {limit_s:g} s. To wait longer, set x-rosterd.kind: migration")
