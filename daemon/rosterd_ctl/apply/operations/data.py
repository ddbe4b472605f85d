"""Starts, replaces or restarts a data service, such as a database."""

from rosterd_ctl.apply.fencing import fence_rivals, lift_fence
from rosterd_ctl.apply.operations.base import Operation, Trial
from rosterd_ctl.apply.operations.handover import Handover
from rosterd_ctl.planning.plan import Action, Step
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.running import parse_container
from rosterd_ctl.state.survey import read_host_state


class Data(Operation):
    """It commits itself once the new container is up. With another image, it does so before the start.

    The earlier image may not read the data any more. The convergence still returns to it if no container has started.
    """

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
        """Return to the old container, unless the new one may have changed the data."""
        if not self.is_permanent:
            self._handover.revert(self._start_old_on)

    def commit(self) -> None:
        self._handover.commit()

    def _resume(self) -> None:
        self.containers.adopt()
        self._stop_departing()
        self._fence_rivals()
        self._lift_fence()
        self.containers.start_new()

    def _restart(self) -> None:
        self.containers.adopt()
        self._fence_rivals()
        self._lift_fence()
        self.containers.adopt_for_restart()
        self._record_new()
        self._handover.stop_old()
        self.containers.start_again()
        self._commit_once_up()

    def _replace(self) -> None:
        self.containers.create(self._trial.documents)
        self._record_new()
        self._stop_departing()
        self._fence_rivals()
        self._handover.stop_old()
        self._copy_stored_files()
        if self.step.may_convert_data or any(departure.is_exclusive for departure in self.step.departures):
            self.commit()  # even a start that fails may upgrade the data, which its predecessor must then not get
        self.containers.start_new()
        self._commit_once_up()

    def _fence_rivals(self) -> None:
        """The plan has refused a rival that runs, but Docker may start a stopped one when it restarts itself."""
        for host, container in self.containers.inspect_new():
            fence_rivals(host, self._trial.context.project, self._trial.records.history, container)

    def _lift_fence(self) -> None:
        for host, container in self.containers.inspect_new():
            lift_fence(host, container, self.step.service, self._trial.records.history)

    def _start_old_on(self, lock: Lock) -> None:
        for inspected in filter(None, map(lock.host.engine.container, self.containers.swaps[lock].old)):
            fence_rivals(
                lock.host, self._trial.context.project, self._trial.records.history, parse_container(inspected)
            )
        self.containers.start_old_on(lock)

    def _commit_once_up(self) -> None:
        if self.containers.has_old:
            self._trial.await_steady(self.containers)
        else:
            self._trial.await_ready(self.containers)
        self.commit()
        self._record_data()

    def _record_data(self) -> None:
        """Store where the data lies, and which image has run on it."""
        context = self._trial.context
        records = self._trial.records
        states = [read_host_state(host, context.project, records.ledger) for host in context.hosts]
        records.ledger = records.ledger.with_hosts(states)
        records.save()
