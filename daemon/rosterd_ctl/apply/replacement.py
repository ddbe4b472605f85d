"""The old and the new containers of one service, on all hosts."""

from __future__ import annotations

import functools
import time
from collections.abc import Mapping, Sequence
from typing import Final

from rosterd_ctl.apply.snapshot import SiteSnapshot
from rosterd_ctl.apply.verify import STEADY_S
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container, parse_container
from rosterd_node.lock.swap import Swap, stop

MAX_RETRIES: Final = 8
"""With `restart: on-failure`, Docker would repeat a migration for ever."""


class Replacement:
    def __init__(self, project: str, step: Step, locks: Sequence[Lock]) -> None:
        self.project, self.step, self.name, self._locks = project, step, step.service.name, locks
        self.swaps: dict[Lock, Swap] = {}
        self._is_swapped = False
        self.is_committed = False
        self.has_failed = False
        self.snapshot: SiteSnapshot | None = None
        self.started_at: float | None = None

    @property
    def parts(self) -> Sequence[Replacement]:
        """What is swapped together, in the order in which it starts."""
        return [self]

    @property
    def has_old(self) -> bool:
        return any(swap.old for swap in self.swaps.values())

    def involves(self, container: Container) -> bool:
        """Return whether a container is an old one, or a new one that has been started."""
        if any(container.id in swap.old for swap in self.swaps.values()):
            return self._is_swapped
        return self.started_at is not None and any(container.id in swap.new for swap in self.swaps.values())

    def create(self, documents: Mapping[str, Document], /) -> None:
        """Create the new containers, without starting them."""

        def create_on(lock: Lock) -> Swap:
            host, new = lock.host, []
            old = self._running(host, self.name)
            if count := self.step.replicas.get(host.name):
                new = [container.id for container in host.create(documents[host.name], self.name, count)]
            return Swap.of(host.engine.api, old, new)

        self.swaps = dict(zip(self._locks, in_parallel(create_on, self._locks), strict=True))

    def _running(self, host: Host, service: str) -> list[str]:
        return [container.id for container in host.containers(self.project, service) if container.is_running]

    def adopt_stopped(self) -> None:
        """Take the service's stopped containers for the new ones."""
        for lock in self._locks:
            containers = [each for each in lock.host.containers(self.project, self.name) if each.status != "created"]
            running_first = sorted(containers, key=lambda each: not each.is_running)
            self.swaps[lock] = Swap(
                {}, [each.id for each in running_first[: self.step.replicas.get(lock.host.name, 0)]]
            )

    def start(self) -> None:
        """Start the new containers beside the old ones."""
        self.started_at = time.monotonic()
        in_parallel(lambda lock: self.swaps[lock].start_new(lock.host.engine.api), self._locks)

    def swap(self) -> None:
        """Stop the old containers on all hosts, and then start the new ones."""
        self._is_swapped = True
        in_parallel(lambda lock: lock.open_swap(self.name, self._for_guard(lock)), self._locks)
        for part in reversed(self.parts):
            part.stop_old()
        if self.snapshot:
            self.snapshot.take()
        self.start()

    def admit(self) -> None:
        """Prepare for the first visitor of the new version."""
        if self.snapshot:
            self.snapshot.spend()

    def stop_old(self) -> None:
        in_parallel(lambda lock: self.swaps[lock].stop_old(lock.host.engine.api), self._locks)

    def _whole(self, lock: Lock) -> Swap:
        return functools.reduce(Swap.then, (part.swaps[lock] for part in self.parts))

    def _for_guard(self, lock: Lock) -> Swap:
        """A guard keeps an order only within one swap. It restarts the proxies at the end, for the new address."""
        whole = self._whole(lock)
        if not whole.old:
            return whole
        names = sorted({name for part in self.parts for name in part.step.proxies})
        proxies = (container for name in names for container in self._running(lock.host, name))
        return whole.then(Swap.of(lock.host.engine.api, proxies, ()))

    def revert(self) -> None:
        """Take a swap back. On a host that is out of reach, its guard does that."""
        cleared: set[Lock] = set()

        def remove_new(lock: Lock) -> None:
            with ignore_failure("the next survey finds what is left"):
                self._whole(lock).remove_new(lock.host.engine.api, lock.host.keep_log)
                cleared.add(lock)

        def start_old(lock: Lock) -> None:
            if self.snapshot:
                self.snapshot.take_back(lock)  # if this raises, only the guard may start a container
            if lock not in cleared:
                self._whole(lock).remove_new(lock.host.engine.api, lock.host.keep_log)
            self._start_old(lock)
            lock.close_swap(self.name)

        if self._is_swapped:
            self._is_swapped = False
            in_parallel(remove_new, self._locks)
            in_parallel(start_old, self._locks)

    def _start_old(self, lock: Lock) -> None:
        self.swaps[lock].start_old(lock.host.engine.api)

    def commit(self) -> None:
        """Let a swap stand, whatever becomes of this run."""
        if self._is_swapped:
            self.is_committed = True
            in_parallel(lambda lock: lock.close_swap(self.name), self._locks)

    # --- how the new containers fare -------------------------------------------------------------------------------

    def is_ready(self, probes: Probes | None = None) -> bool:
        """Return whether all have passed their HEALTHCHECK. Raises CtlError if one has died."""
        is_ready = True
        for host, container in self.new():
            if container.has_completed and not self.has_old:  # a job that nothing waits for
                continue
            if container.status != "running" or container.restarts:
                raise self._failure(host, container, "has ended after its start")
            if container.health == "unhealthy":
                raise self._failure(host, container, "fails its HEALTHCHECK")
            checked = probes.checked(host.engine, container) if probes else container
            is_ready &= checked.health != "starting"
        return is_ready

    def is_steady(self) -> bool:
        return self.is_ready() and self.started_at is not None and time.monotonic() >= self.started_at + STEADY_S

    def has_completed(self) -> bool:
        """Return whether a migration has ended. Raises CtlError if it has failed."""
        ((host, container),) = self.new()
        if container.is_running and container.restarts < MAX_RETRIES:
            return False
        if container.is_running or container.exit_code:
            stop(host.engine.api, container.id)
            raise CtlError(f"{self.name} has failed, with exit code {container.exit_code}")
        return True

    def new(self) -> list[tuple[Host, Container]]:
        return [_inspected(lock.host, container) for lock, swap in self.swaps.items() for container in swap.new]

    def show_log(self, host: Host, container: Container) -> None:
        print_message(
            f"{self.name}: the last log lines of {container.name} on {host.name}:\n{host.last_lines(container.id)}"
        )

    def _failure(self, host: Host, container: Container, what: str) -> CtlError:
        self.has_failed = True
        self.show_log(host, container)
        return CtlError(f"{self.name} {what}")


class InPlace(Replacement):
    """Restarts containers. To a guard they are old ones without successors, so it never removes them."""

    def create(self, _documents: Mapping[str, Document], /) -> None:
        self.adopt_stopped()
        self.swaps = {lock: Swap.of(lock.host.engine.api, swap.new, ()) for lock, swap in self.swaps.items()}

    def start(self) -> None:
        self.started_at = time.monotonic()
        in_parallel(self._start_old, self._locks)

    def new(self) -> list[tuple[Host, Container]]:
        return [_inspected(lock.host, container) for lock, swap in self.swaps.items() for container in swap.old]


def _inspected(host: Host, container: str) -> tuple[Host, Container]:
    return host, parse_container(host.engine.api.inspect_container(container))
