"""The old and the new containers of one service, on all hosts."""

import time
from collections.abc import Mapping, Sequence

from rosterd_ctl.apply.diagnosis import ShownOutput, warn_if_killed
from rosterd_ctl.apply.verify import STEADY_S
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container, parse_container
from rosterd_node.lock.swap import DEFAULT_STOP_S, Swap


class ServiceContainers:
    """Creates, starts, stops and inspects them. An operation decides when."""

    def __init__(self, project: str, step: Step, locks: Sequence[Lock]) -> None:
        self._project = project
        self._locks = locks
        self._shown = ShownOutput()
        self._new_ids: dict[Lock, list[str]] = {}
        self.step = step
        self.name = step.service.name
        self.swaps: dict[Lock, Swap] = {}
        """For each host, what its lock has to know in order to return to the old containers."""
        self.started_at: float | None = None
        self.has_failed = False
        self.has_printed_log = False

    @property
    def has_old(self) -> bool:
        return any(swap.old for swap in self.swaps.values())

    def is_old(self, container: Container) -> bool:
        return any(container.id in swap.old for swap in self.swaps.values())

    def is_new(self, container: Container) -> bool:
        return any(container.id in ids for ids in self._new_ids.values())

    # --- choosing the new containers -------------------------------------------------------------------------------

    def create(self, documents: Mapping[str, Document]) -> None:
        """Create the new containers, without starting them. Those that run now are the old ones."""

        def create_on(lock: Lock) -> Swap:
            host = lock.host
            old = running_ids(host, self._project, self.name)
            new = []
            if count := self.step.replicas.get(host.name):
                new = [container.id for container in host.create(documents[host.name], self.name, count)]
            return Swap.of(host.engine.api, old, new)

        self.swaps = dict(zip(self._locks, in_parallel(create_on, self._locks), strict=True))
        self._new_ids = {lock: swap.new for lock, swap in self.swaps.items()}

    def adopt(self) -> None:
        """Take the containers that the service already has for the new ones, those that run first."""
        for lock in self._locks:
            containers = lock.host.containers(self._project, self.name)
            used = [container for container in containers if container.status != "created"]
            used.sort(key=lambda container: not container.is_running)
            count = self.step.replicas.get(lock.host.name, 0)
            self._new_ids[lock] = [container.id for container in used[:count]]
            self.swaps[lock] = Swap({}, self._new_ids[lock])

    def adopt_for_restart(self) -> None:
        """Like `adopt`, but to a lock they are old containers without successors, so that it never removes them."""
        self.adopt()
        for lock, ids in self._new_ids.items():
            self.swaps[lock] = Swap.of(lock.host.engine.api, ids, ())

    # --- starting and stopping -------------------------------------------------------------------------------------

    def start_new(self) -> None:
        self.started_at = time.monotonic()
        in_parallel(lambda lock: self.swaps[lock].start_new(lock.host.engine.api), self._locks)

    def start_again(self) -> None:
        """Start the containers of `adopt_for_restart`, with the restart policy that they had."""
        self.started_at = time.monotonic()
        in_parallel(self.start_old_on, self._locks)

    def stop_old(self) -> None:
        def stop_on(lock: Lock) -> None:
            self.swaps[lock].stop_old(lock.host.engine.api)
            for container_id in self.swaps[lock].old:
                warn_if_killed(lock.host, container_id)

        in_parallel(stop_on, self._locks)

    def grace_period_s(self) -> float:
        """Return the longer `stop_grace_period` of both versions, so that raising it helps at once."""
        periods_s = [0.0]
        for lock, swap in self.swaps.items():
            one_of_each = (*list(swap.old)[:1], *swap.new[:1])
            inspections = filter(None, map(lock.host.engine.container, one_of_each))
            periods_s += [float(inspected["Config"].get("StopTimeout", DEFAULT_STOP_S)) for inspected in inspections]
        return max(periods_s)

    def start_old_on(self, lock: Lock) -> None:
        self.swaps[lock].start_old(lock.host.engine.api)

    # --- how the new containers fare -------------------------------------------------------------------------------

    def inspect_new(self) -> list[tuple[Host, Container]]:
        """Return each new container as its engine describes it now."""
        found = []
        for lock, ids in self._new_ids.items():
            for container_id in ids:
                inspected = lock.host.engine.api.inspect_container(container_id)
                found.append((lock.host, parse_container(inspected)))
        return found

    def inspect_old(self) -> list[tuple[Host, Container]]:
        """Return each old container that still exists."""
        found = []
        for lock, swap in self.swaps.items():
            inspections = filter(None, map(lock.host.engine.container, swap.old))
            found += [(lock.host, parse_container(inspected)) for inspected in inspections]
        return found

    def is_ready(self, probes: Probes | None = None, *, is_up: bool | None = None) -> bool:
        """Return whether all have passed their HEALTHCHECK. Raises CtlError if one has died.

        `is_up` is for the `probes`.
        """
        is_ready = True
        for host, container in self.inspect_new():
            is_finished_job = container.has_completed and not self.has_old
            if is_finished_job:
                continue
            if container.status != "running" or container.restarts:
                raise self._failure(host, container, "has ended after its start")
            if container.health == "unhealthy":
                raise self._failure(host, container, "fails its HEALTHCHECK")
            checked = probes.checked(host.engine, container, is_up=is_up) if probes else container
            if checked.health == "starting":
                is_ready = False
        return is_ready

    def is_steady(self) -> bool:
        """Return whether all are ready, and have outlived their start. Raises CtlError if one has died."""
        if not self.is_ready() or self.started_at is None:
            return False
        return time.monotonic() >= self.started_at + STEADY_S

    def timeout(self, awaited: str, limit_s: float) -> CtlError:
        """Print the output of the new containers whose HEALTHCHECK has not passed in time, and return the error."""
        for host, container in self.inspect_new():
            if container.health == "starting":
                self.print_log(host, container)
        return CtlError(f"waited {limit_s:g} s for {awaited}: if it needs longer, raise --wait")

    def print_log(self, host: Host, container: Container) -> None:
        self.has_printed_log = True
        lines = self._shown.news_of(host, container.id)
        print_message(f"{self.name}: the last log lines of {container.name} on {host.name}:\n{lines}")

    def _failure(self, host: Host, container: Container, what: str) -> CtlError:
        self.has_failed = True
        self.print_log(host, container)
        return CtlError(f"{self.name} {what}")


def running_ids(host: Host, project: str, service: str) -> list[str]:
    return [container.id for container in host.containers(project, service) if container.is_running]
