"""What the rollout can ask of an operation, and what it gives each one to work with."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.operations.containers import ServiceContainers
from rosterd_ctl.apply.operations.departures import DepartingServices
from rosterd_ctl.apply.switch import SiteSwitch
from rosterd_ctl.apply.verify import STEADY_S
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.departures import Departure
from rosterd_ctl.planning.late_copies import LateCopy
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.hosts import host_named
from rosterd_ctl.remote.storage import give_volumes
from rosterd_ctl.state.ledger import Replica
from rosterd_ctl.state.records import Records
from rosterd_ctl.transfer.late_copy import confirmed, copy_from_container, fill_from_images
from rosterd_ctl.waiting import wait_until

REMIND_S: Final = 15.0


class SiteFailed(CtlError):
    """A site's switch has ended without the rollout's decision, or an app behind it has died."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason
        """The details, which the switch has already printed."""

    @classmethod
    def of(cls, switch: SiteSwitch, circumstance: str = "") -> SiteFailed:
        """Return the error for a switch that has ended. A lost connection is no fault of the site."""
        if switch.is_cut_off:
            return cls(f"the check of {switch.name} was cut short", switch.failure or "see its lines above")
        return cls(f"{switch.name} has failed{circumstance}", switch.failure or "see its lines above")


@dataclass(frozen=True, slots=True)
class Trial:
    """What the operations of one release share."""

    context: ApplyContext
    records: Records
    documents: Mapping[str, Document]
    """The Compose file of each host."""
    check_sites: Callable[[], None]
    """Raises SiteFailed. Every wait calls it, since a site is watched while the later operations are applied."""
    departing: DepartingServices

    def wait_for(self, is_done: Callable[[], bool]) -> None:
        """Wait without a limit, for something that prints its own progress. Raises SiteFailed."""

        def poll() -> bool:
            if is_done():
                return True
            self.check_sites()
            return False

        wait_until(poll, limit_s=None)

    def await_ready(self, containers: ServiceContainers) -> None:
        """Wait until a service's new containers have passed their HEALTHCHECK. Raises CtlError."""
        self._await_health(containers, containers.is_ready, self.start_limit_s(containers))

    def await_steady(self, containers: ServiceContainers) -> None:
        """Wait until they have also run long enough not to have died at their start. Raises CtlError."""
        if not containers.is_steady():
            print_message(f"{containers.name}: watching its first {STEADY_S:g} s")
        self._await_health(containers, containers.is_steady, self.start_limit_s(containers) + STEADY_S)

    def start_limit_s(self, containers: ServiceContainers) -> float:
        return self.context.start_limit_s(container for _, container in containers.inspect_new())

    def _await_health(self, containers: ServiceContainers, is_done: Callable[[], bool], limit_s: float) -> None:
        awaited = f"the HEALTHCHECK of {containers.name}"
        began_at = reminded_at = time.monotonic()

        def poll() -> bool:
            nonlocal reminded_at
            if is_done():
                return True
            self.check_sites()
            now = time.monotonic()
            if now >= reminded_at + REMIND_S:
                print_message(f"waiting for {awaited} ({now - began_at:.0f} s)")
                reminded_at = now
            return False

        if not wait_until(poll, limit_s=limit_s):
            raise containers.timeout(awaited, limit_s)


class Operation(ABC):
    """One step of a plan. The rollout applies each in turn, and then commits them all or reverts them all."""

    def __init__(self, trial: Trial, step: Step) -> None:
        self._trial = trial
        self.step = step
        self.name = step.service.name
        self.containers = ServiceContainers(trial.context.project, step, trial.records.locks)

    @property
    def departures(self) -> list[Departure]:
        return [departure for part in self.step.parts for departure in part.departures]

    def describe(self) -> str:
        """Return the line that announces the operation."""
        return f"{self.name}: {self.step.action.value}"

    @abstractmethod
    def apply(self) -> None:
        """Start the new version. The old containers stay, so that `revert` can return to them."""

    @abstractmethod
    def revert(self) -> None:
        """Take back what `apply` has done, however far it has got. The convergence mends whatever is left."""

    @abstractmethod
    def commit(self) -> None:
        """Let the new version stand, even if this command dies. The convergence removes the old containers."""

    # --- what differs between the kinds ----------------------------------------------------------------------------

    @property
    def parts(self) -> Sequence[ServiceContainers]:
        """The services that it replaces, in the order in which they start."""
        return [self.containers]

    @property
    def watched(self) -> Sequence[ServiceContainers]:
        """The parts that have to stay up, and that no balancer judges."""
        return self.parts

    @property
    def follows_sites(self) -> bool:
        """True if it is applied only once the earlier sites have passed."""
        return False

    @property
    def is_optional(self) -> bool:
        """True if the release goes on without it when it fails."""
        return False

    @property
    def is_permanent(self) -> bool:
        """True once the undo of the release would leave it as it is."""
        return False

    # --- how the new containers fare -------------------------------------------------------------------------------

    def await_ready(self, services: Collection[str]) -> None:
        """Wait for the watched parts that are among these services. Raises CtlError."""
        for part in self.watched:
            if part.name in services:
                self._trial.await_ready(part)

    def await_steady(self) -> None:
        """Wait until each watched part has outlived its start. Raises CtlError."""
        for part in self.watched:
            self._trial.await_steady(part)

    def require_alive(self) -> None:
        """Raise CtlError if a watched part has died."""
        for part in self.watched:
            part.is_ready()

    def _record_new(self) -> None:
        """Store the new containers before they start, so that they can be retired if their host is lost.

        Their anonymous volumes are stored too: what visitors write there has to outlast an undo.
        """
        records = self._trial.records
        replicas = []
        for part in self.parts:
            anonymous = [mount.target for mount in part.step.service.mounts if not mount.source]
            for host, container in part.inspect_new():
                replicas.append(Replica.of(host.name, container))
                records.ledger = records.ledger.with_tried_volumes(host.name, container, anonymous)
        records.add_replicas(replicas)

    def _stop_departing(self) -> None:
        """Stop the services that have left the file, and whose data the new containers are about to write."""
        for part in self.parts:
            self._trial.departing.stop_for(part)

    def _copy_stored_files(self, is_cancelled: Callable[[], bool] = lambda: False) -> None:
        """Fill the late volumes from the stopped containers. Each copy is recorded before it can take a write."""
        context = self._trial.context
        records = self._trial.records
        needless = []
        for part in self.parts:
            for planned in part.step.late_copies:
                host = host_named(context.hosts, planned.destination.host)
                copy = confirmed(host, planned)
                if copy is None:
                    needless.append((part, planned))
                    continue
                copy_from_container(host, context.project, copy, is_cancelled)
                records.require_locks()  # a warden that has lost this run has started the old container again
                records.ledger = records.ledger.with_late_copy(copy.service, str(copy.destination))
                records.save()
        for part, planned in needless:  # only now, since two parts may share a volume
            self._leave_to_docker(part, planned)

    def _leave_to_docker(self, part: ServiceContainers, copy: LateCopy) -> None:
        """Give a late volume the files and the owner that it would have got without `--copy-data`."""
        print_message(f"{copy.service}: {copy.container.name} has written nothing at {copy.target}")
        host = host_named(self._trial.context.hosts, copy.destination.host)
        fill_from_images(host, copy)
        created = [container for _, container in part.inspect_new()]
        give_volumes(host.engine, host.image, self._trial.documents[host.name], created)
