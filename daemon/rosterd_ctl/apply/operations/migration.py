"""Runs a migration once, to its end."""

from collections.abc import Sequence
from typing import Final

from rosterd_ctl.apply.migration import RunningMigration
from rosterd_ctl.apply.operations.base import Operation
from rosterd_ctl.apply.operations.containers import ServiceContainers
from rosterd_ctl.errors import CtlError
from rosterd_node.lock.swap import stop

MAX_RETRIES: Final = 8
"""With `restart: on-failure`, Docker would repeat a migration for ever."""


class Migration(Operation):
    """It passes if its one container ends with exit code 0."""

    @property
    def watched(self) -> Sequence[ServiceContainers]:
        return []

    def apply(self) -> None:
        self.containers.create(self._trial.documents)
        self._record_new()
        self._stop_departing()
        self.containers.start_new()
        host, container = self.containers.inspect_new()[0]
        running = RunningMigration(host, container)

        def poll() -> bool:
            try:
                return self._has_completed()
            finally:  # afterwards, so that the last lines are shown too
                running.show_progress()

        self._trial.wait_for(poll)

    def revert(self) -> None:
        """Do nothing: what a migration has changed stays, and one that runs is never stopped half way."""

    def commit(self) -> None:
        """Do nothing: a migration replaces no running container."""

    def _has_completed(self) -> bool:
        """Return whether the migration has ended. Raises CtlError if it has failed."""
        ((host, container),) = self.containers.inspect_new()
        keeps_failing = container.is_running and container.restarts >= MAX_RETRIES
        if container.is_running and not keeps_failing:
            return False
        if keeps_failing or container.exit_code:
            stop(host.engine.api, container.id)
            raise CtlError(f"{self.name} has failed, with exit code {container.exit_code}")
        return True
