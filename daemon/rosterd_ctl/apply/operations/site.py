"""Replaces a site, together with the apps behind it if it has any.

A balancer conducts the switch, and judges the new version. The site's `SiteSwitch` passes its commands on to this
operation, in a thread of its own.

A proxy may refuse to start without its app, and looks the address up only once. So in both directions the site stops
first, and starts last.
"""

import threading
import time
from collections.abc import Sequence

from rosterd_ctl.apply.listeners import wrong_listener
from rosterd_ctl.apply.operations.base import Operation, SiteFailed, Trial
from rosterd_ctl.apply.operations.containers import ServiceContainers
from rosterd_ctl.apply.operations.handover import Handover
from rosterd_ctl.apply.result import EarlierData
from rosterd_ctl.apply.snapshot import SiteSnapshot
from rosterd_ctl.apply.switch import Decision, SiteSwitch
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.remote.engine import FAILURES, describe_error, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.serving import SHORT_ID
from rosterd_ctl.remote.sockets import listens
from rosterd_ctl.waiting import wait_until


class Site(Operation):
    """`earlier` are the sites that this release has switched before."""

    def __init__(self, trial: Trial, step: Step, earlier: Sequence[Site]) -> None:
        super().__init__(trial, step)
        self._context = trial.context
        project = trial.context.project
        locks = trial.records.locks
        self._apps = [ServiceContainers(project, app, locks) for app in step.apps]
        self._listening_apps: list[ServiceContainers] = []
        """The apps whose old version accepts connections. Any other may never do so."""
        self._background_apps: list[ServiceContainers] = []
        """The apps whose old version is healthy without accepting any, so that a probe need not wait for that."""
        self._upstream_sites = [site for site in earlier if site.is_behind(self.name)]
        self._handover = Handover(project, self.parts, locks)
        self._snapshot: SiteSnapshot | None = None
        self._probes = Probes()
        self._reverting = threading.Lock()
        self._is_cancelled = False
        self.switch: SiteSwitch | None = None
        """None until the new containers are created."""

    @property
    def parts(self) -> Sequence[ServiceContainers]:
        return [*self._apps, self.containers]

    @property
    def watched(self) -> Sequence[ServiceContainers]:
        return self._apps

    @property
    def has_lost_app(self) -> bool:
        return any(app.has_failed for app in self._apps)

    @property
    def is_going_back(self) -> bool:
        awaits_revert = self._is_cancelled and self._handover.has_begun
        return awaits_revert or self._reverting.locked()

    def is_behind(self, proxy: str) -> bool:
        return any(proxy in part.step.proxies for part in self.parts)

    def earlier_data(self) -> list[EarlierData]:
        """Return the snapshots on which a rollback may succeed, if it has failed at this site."""
        has_failed = self.has_lost_app or bool(self.switch and self.switch.failure and not self.switch.is_cut_off)
        return self._snapshot.earlier_data() if self._snapshot and has_failed else []

    # --- the operation ---------------------------------------------------------------------------------------------

    def describe(self) -> str:
        line = super().describe()
        for app in self._apps:
            line += f", with {app.name}"
        return line

    def apply(self) -> None:
        """Return once the new version serves. Its watch goes on beside the next operations, until `decide`."""
        for app in self._apps:
            app.create(self._trial.documents)
            if _old_version_listens(app):
                self._listening_apps.append(app)
            elif any(container.health == "healthy" for _, container in app.inspect_old()):
                self._background_apps.append(app)
        self.containers.create(self._trial.documents)
        self._record_new()
        self._snapshot = self._plan_snapshot()
        self._stop_departing()

        switch = SiteSwitch(self._context, self.name, self)
        switch.start()
        self.switch = switch
        self._trial.wait_for(lambda: switch.is_serving)
        with ignore_failure("the end of the release then counts as the end of the start"):
            self._record_served(switch.served_at or time.monotonic())

    def _plan_snapshot(self) -> SiteSnapshot | None:
        records = self._trial.records
        is_asked = self.step.service.takes_snapshot
        # Nightly restarts would push out the snapshot from before the last migration.
        if records.release.is_restart or not (is_asked or self.step.tries_snapshot):
            return None
        snapshot = SiteSnapshot(self.name, records, self._context.judging.skipped)
        return snapshot if is_asked or snapshot.is_cheap() else None

    def _record_served(self, served_at: float) -> None:
        """Note the end of the start. What the new containers write from then on may be a client's data."""
        records = self._trial.records
        moments: dict[str, float] = {}
        for lock in records.locks:
            if ids := [each for part in self.parts for each in part.swaps[lock].new]:
                on_host = lock.host.engine.now() - (time.monotonic() - served_at)
                moments |= {container_id[:SHORT_ID]: on_host for container_id in ids}
        records.ledger = records.ledger.with_served(moments)

    def revert(self) -> None:
        """Return to the old containers of a site that was stopped first, and to its snapshot if that loses no write.

        The switch calls this while the balancers hold the requests. The rollout calls it too, in case the switch has
        broken off. Any other site needs nothing but a cancelled switch, since its old version has never stopped.
        """
        with self._reverting:
            if self._handover.has_begun and not self._is_cancelled:
                self._print_app_logs()
            restore_data = self._snapshot.take_back if self._snapshot else None
            self._handover.revert(self._start_old_on, restore_data)

    def commit(self) -> None:
        self._handover.commit()

    def decide(self, decision: Decision) -> None:
        """Tell the switch how the release ends. A signal handler may call this."""
        self._is_cancelled = decision is Decision.CANCELLED
        if self.switch:
            self.switch.decide(decision)

    def check(self) -> None:
        """Raise SiteFailed if the switch has given up, or if an app has died behind the new site."""
        if self.switch and not self.switch.is_alive():
            raise SiteFailed.of(self.switch)
        if self.containers.started_at is None or self.is_going_back:
            return
        try:
            with self._reverting:
                if self._handover.has_begun:
                    self.require_alive()
        except FAILURES as error:
            raise SiteFailed(describe_error(error)) from None

    # --- what the switch asks for ----------------------------------------------------------------------------------

    @property
    def has_old(self) -> bool:
        return self.containers.has_old

    @property
    def stops_first(self) -> bool:
        return bool(self.step.stop_first_reason) or not self.has_old

    @property
    def grace_period_s(self) -> float:
        return max(part.grace_period_s() for part in self.parts)

    def involves(self, container: Container) -> bool:
        """Return whether a container is an old one that was stopped, or a new one that was started."""
        if self.containers.is_old(container):
            return self._handover.has_begun
        return self.containers.is_new(container) and self.containers.started_at is not None

    def wrong_listener(self) -> str:
        """Return where the new site or an app listens, if its requests go elsewhere. One container speaks for all."""
        with ignore_failure("the new containers may be gone"):
            for part in reversed(self.parts):
                if problem := wrong_listener(part.step.service, *part.inspect_new()[0]):
                    return problem
        return ""

    def stop_old(self) -> None:
        """Stop the old version, copy its files, and take its snapshot."""
        self._handover.stop_old()
        self._copy_stored_files(lambda: self._is_cancelled)
        if self._snapshot:
            self._snapshot.take()

    def start_new(self) -> None:
        if self._is_cancelled and self._handover.has_begun:  # a stop, a copy or a snapshot may have taken long
            raise CtlError("the new version is not started")
        for app in self._apps:
            app.start_new()
            self._await_new_app(app)
        self.containers.start_new()

    def admit(self) -> None:
        """Prepare for the first request to the new version."""
        if self._snapshot:
            self._snapshot.spend()

    # --- the apps --------------------------------------------------------------------------------------------------

    def _await_new_app(self, app: ServiceContainers) -> None:
        """Wait until an app is ready. The site's own health check may pass without it, and let requests in."""
        awaited = ""

        def is_ready() -> bool:
            nonlocal awaited
            awaited = self._awaited_from(app)
            if awaited and self._is_cancelled:
                raise CtlError(f"no longer waiting for {awaited}")
            return not awaited

        limit_s = self._trial.start_limit_s(app)
        if not wait_until(is_ready, limit_s=limit_s):
            raise app.timeout(awaited, limit_s)

    def _awaited_from(self, app: ServiceContainers) -> str:
        """Return what a new app has yet to do; empty if it is ready. Raises CtlError if it has died."""
        is_healthy = app.is_ready(self._probes, is_up=True if app in self._background_apps else None)
        if app in self._listening_apps:
            for host, container in app.inspect_new():
                if listens(host.engine, container.id) is False:
                    return f"{app.name} to accept connections"
        return "" if is_healthy else f"the HEALTHCHECK of {app.name}"

    def _print_app_logs(self) -> None:
        """Print the log of each app that has not shown it yet, since a proxy's own log seldom has the cause."""
        for app in self._apps:
            if app.started_at is not None and not app.has_printed_log:
                with ignore_failure("the undo needs no log"):
                    host, container = app.inspect_new()[0]
                    app.print_log(host, container)

    def _start_old_on(self, lock: Lock) -> None:
        """Start the old apps, and then the old site, once all that it passes requests to is back."""
        for app in self._apps:
            app.start_old_on(lock)
            if app in self._listening_apps:
                self._await_old_app(app, lock.host)
        wait_until(self._are_upstreams_back, limit_s=self._context.judging.wait_s)
        self.containers.start_old_on(lock)

    def _are_upstreams_back(self) -> bool:
        return not any(site.is_going_back for site in self._upstream_sites)

    def _await_old_app(self, app: ServiceContainers, host: Host) -> None:
        """Wait until an old app accepts connections or has crashed. The undo goes on in any case."""

        def is_starting(container: Container) -> bool:
            is_alive = container.status == "running" and not container.restarts
            return is_alive and listens(host.engine, container.id) is False

        def has_started() -> bool:
            containers = host.containers(self._context.project, app.name)
            return not any(is_starting(container) for container in containers)

        wait_until(has_started, limit_s=self._context.judging.wait_s)


def _old_version_listens(app: ServiceContainers) -> bool:
    for lock, swap in app.swaps.items():
        if any(listens(lock.host.engine, container_id) for container_id in swap.old):
            return True
    return False
