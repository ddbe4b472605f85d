"""Stops the services that make way for a new one, and brings the workers back in an undo.

An auxiliary service is only fenced. The convergence starts it again, unless a rival has run on its data by then.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from rosterd_ctl.apply.diagnosis import warn_if_killed
from rosterd_ctl.apply.fencing import fence
from rosterd_ctl.apply.operations.containers import ServiceContainers, running_ids
from rosterd_ctl.console import print_message
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.departures import Departure
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.lock import Lock
from rosterd_node.lock.swap import Swap, stop


@dataclass(slots=True)
class _StoppedWorker:
    """A worker's swap on each host. It has the containers of all successors that have to go before it returns."""

    name: str
    swaps: dict[Lock, Swap]
    successors: set[str] = field(default_factory=set)

    def stop_for(self, successor: ServiceContainers, *, is_exclusive: bool) -> None:
        def stop_on(lock: Lock) -> None:
            if is_exclusive:
                self.swaps[lock] = self.swaps[lock].then(Swap({}, successor.swaps[lock].new))
            lock.open_swap(self.name, self.swaps[lock])
            if is_first:
                self.swaps[lock].stop_old(lock.host.engine.api)
                for container_id in self.swaps[lock].old:
                    warn_if_killed(lock.host, container_id)

        is_first = not self.successors
        self.successors.add(successor.name)
        in_parallel(stop_on, list(self.swaps))

    def revert(self) -> None:
        def revert_on(lock: Lock) -> None:
            self.swaps[lock].remove_new(lock.host.engine.api, lock.host.keep_log)
            self.swaps[lock].start_old(lock.host.engine.api)
            lock.close_swap(self.name)

        print_message(f"{self.name}: starting it again")
        in_parallel(revert_on, list(self.swaps))

    def commit(self) -> None:
        in_parallel(lambda lock: lock.close_swap(self.name), list(self.swaps))


class DepartingServices:
    """Those of one release. If its run dies, the locks bring the workers back."""

    def __init__(self, project: str, locks: Sequence[Lock]) -> None:
        self._project = project
        self._locks = locks
        self._workers: dict[str, _StoppedWorker] = {}

    @property
    def workers(self) -> list[str]:
        """Those that are stopped now."""
        return list(self._workers)

    def stop_for(self, successor: ServiceContainers) -> None:
        """Stop what makes way for a service whose containers are about to start."""
        for departure in successor.step.departures:
            if departure.kind is Kind.WORKER:
                self._stop_worker(departure, successor)
            else:
                self._stop_auxiliary(departure)

    def without(self, successor: str) -> list[str]:
        """Forget a successor that was given up, and return the workers that have no other."""
        for worker in self._workers.values():
            worker.successors.discard(successor)
        return [worker.name for worker in self._workers.values() if not worker.successors]

    def revert(self, worker: str) -> None:
        self._workers[worker].revert()
        del self._workers[worker]

    def commit(self, worker: str) -> None:
        self._workers[worker].commit()

    def _stop_worker(self, departure: Departure, successor: ServiceContainers) -> None:
        name = departure.service

        def swap_on(lock: Lock) -> Swap:
            return Swap.of(lock.host.engine.api, running_ids(lock.host, self._project, name), ())

        if name not in self._workers:
            _announce(departure)
            swaps = dict(zip(self._locks, in_parallel(swap_on, self._locks), strict=True))
            self._workers[name] = _StoppedWorker(name, swaps)
        self._workers[name].stop_for(successor, is_exclusive=departure.is_exclusive)

    def _stop_auxiliary(self, departure: Departure) -> None:
        for lock in self._locks:
            for container in lock.host.containers(self._project, departure.service):
                if container.is_running:
                    _announce(departure)
                    stop(
                        lock.host.engine.api, container.id
                    )  # first, since an undo restores only a stopped one's policy
                    fence(lock.host, container)


def _announce(departure: Departure) -> None:
    print_message(f"{departure.successor}: stopping {departure.service}, which writes {departure.source} too")
