"""Replaces a worker: a service that has no route, and whose container holds no data of its own."""

import time
from collections.abc import Collection

from rosterd_ctl.apply.operations.base import Operation, Trial
from rosterd_ctl.apply.operations.handover import Handover
from rosterd_ctl.apply.verify import STEADY_S
from rosterd_ctl.console import print_message, waiting
from rosterd_ctl.planning.plan import Action, Step
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.sockets import Listening, read_listening_on
from rosterd_ctl.waiting import wait_until


class Worker(Operation):
    """Two versions never run side by side. The new one passes if it stays up, and makes no site worse."""

    def __init__(self, trial: Trial, step: Step) -> None:
        super().__init__(trial, step)
        self._handover = Handover(trial.context.project, self.parts, trial.records.locks)
        self.listening = Listening.NOWHERE
        """Where the old version accepts connections, if a site is judged for this worker."""
        self.old_failure = ""
        """How the old version has crashed after a revert."""
        self.is_back = False
        """True once a revert has left the old version running."""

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
        self._stop_departing()
        self._handover.stop_old()
        self._copy_stored_files()
        self.containers.start_new()
        if self.listening is not Listening.NOWHERE:
            self._await_new_version()

    def revert(self) -> None:
        self._handover.revert(self.containers.start_old_on)

    def commit(self) -> None:
        self._handover.commit()

    # --- for the sites that use it ---------------------------------------------------------------------------------

    def print_log(self) -> None:
        """Print the new version's log, since that of a proxy seldom has the cause."""
        if self.containers.started_at is not None and self._handover.has_begun and not self.containers.has_printed_log:
            self.containers.print_log(*self.containers.inspect_new()[0])

    def await_old_version(self) -> None:
        """After a revert, wait until the old version accepts connections or has crashed. The undo goes on anyway."""
        began_at = time.monotonic()

        def has_started() -> bool:
            old = self.containers.inspect_old()
            for host, container in old:
                if container.status != "running" or container.restarts:
                    self.old_failure = f"{container.name} on {host.name} has ended after its start"
                    self.containers.print_log(host, container)
                    return True
            if self.listening is Listening.UNKNOWN:
                return time.monotonic() >= began_at + STEADY_S
            return all(self._accepts_connections(host, container) for host, container in old)

        if self.containers.started_at is None:
            self.is_back = True
        elif self.containers.inspect_old():  # otherwise they were pruned, and the convergence creates them again
            wait_until(has_started, limit_s=self._trial.context.judging.wait_s)
            self.is_back = not self.old_failure

    def _await_new_version(self) -> None:
        """Wait until it accepts connections. If it never does, the verdict shows whether a site needs that."""
        if self.listening is Listening.UNKNOWN:
            self._trial.await_steady(self.containers)
            return

        def has_started() -> bool:
            self.require_alive()
            self._trial.check_sites()
            return all(self._accepts_connections(host, container) for host, container in self.containers.inspect_new())

        limit_s = self._trial.start_limit_s(self.containers)
        with waiting(f"waiting for {self.name} to accept connections"):
            wait_until(has_started, limit_s=limit_s)

    def _accepts_connections(self, host: Host, container: Container) -> bool:
        """A supervisor has its own socket long before the app has its port."""
        return read_listening_on(host, container.id) in (Listening.ON_NETWORK, self.listening)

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
            remedy = "To wait longer, give it `x-rosterd: {kind: migration}`"
            print_message(f"{self.name}: going on after {limit_s:g} s. {remedy}")
