"""Replaces a site together with the apps behind it, if it has any.

A proxy may refuse to start without its app, and looks the address up only once. So in both directions the site stops
first, and starts last.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.replacement import Replacement
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.sockets import listens

POLL_S: Final = 0.25


class Unit(Replacement):
    """`earlier` are the sites that this release has switched before."""

    def __init__(self, context: ApplyContext, step: Step, locks: Sequence[Lock], earlier: Sequence[Unit]) -> None:
        super().__init__(context.project, step, locks)
        self._context, self._probes = context, Probes()
        self._apps = [Replacement(context.project, app, locks) for app in step.apps]
        self._upstreams = [unit for unit in earlier if any(self.name in part.step.proxies for part in unit.parts)]
        self._listeners: list[Replacement] = []
        """The apps whose old version accepts connections. Any other may never do so."""
        self._reverting = threading.Lock()
        self.is_cancelled = False

    @property
    def parts(self) -> Sequence[Replacement]:
        return [*self._apps, self]

    @property
    def has_lost_app(self) -> bool:
        return any(app.has_failed for app in self._apps)

    def create(self, documents: Mapping[str, Document]) -> None:
        for app in self._apps:
            app.create(documents)
            if any(listens(lock.host.engine, old) for lock, swap in app.swaps.items() for old in swap.old):
                self._listeners.append(app)
        super().create(documents)

    def start(self) -> None:
        for app in self._apps:
            app.start()
            self._await_new(app)
        super().start()

    def _await_new(self, app: Replacement) -> None:
        """The site's own health check may pass without the app, and would let requests in too early."""
        limit_s = self._context.start_limit_s(container for _, container in app.new())
        give_up_at = time.monotonic() + limit_s
        while awaited := self._awaited_of(app):
            if self.is_cancelled:
                raise CtlError(f"no longer waiting for {awaited}")
            if time.monotonic() >= give_up_at:
                raise CtlError(f"waited {limit_s:g} s for {awaited}: if it needs longer, raise --wait")
            time.sleep(POLL_S)

    def _awaited_of(self, app: Replacement) -> str:
        """Raises CtlError if the app has died."""
        if not app.is_ready(self._probes):
            return f"the HEALTHCHECK of {app.name}"
        if app in self._listeners and any(listens(host.engine, new.id) is False for host, new in app.new()):
            return f"{app.name} to accept connections"
        return ""

    def check_apps(self) -> None:
        """Raises CtlError if an app has died behind the new site, unless the switch is taking it back already."""
        if self.started_at is None or self.is_going_back:
            return
        with self._reverting:
            if self._is_swapped:
                for app in self._apps:
                    app.is_ready()

    # --- the way back ----------------------------------------------------------------------------------------------

    @property
    def is_going_back(self) -> bool:
        return (self.is_cancelled and self._is_swapped) or self._reverting.locked()

    def revert(self) -> None:
        with self._reverting:
            if self._is_swapped and not self.is_cancelled:
                self._show_logs_of_apps()
            super().revert()

    def _show_logs_of_apps(self) -> None:
        """A proxy's log seldom has the cause."""
        for app in self._apps:
            if app.started_at is not None and not app.has_failed:
                with ignore_failure("the undo needs no log"):
                    app.show_log(*app.new()[0])

    def _start_old(self, lock: Lock) -> None:
        for app in self._apps:
            app.swaps[lock].start_old(lock.host.engine.api)
            if app in self._listeners:
                self._await_old(app, lock.host)
        self._wait_while(lambda: any(upstream.is_going_back for upstream in self._upstreams))
        super()._start_old(lock)

    def _await_old(self, app: Replacement, host: Host) -> None:
        def is_starting(container: Container) -> bool:
            is_alive = container.status == "running" and not container.restarts
            return is_alive and listens(host.engine, container.id) is False

        self._wait_while(lambda: any(map(is_starting, host.containers(self.project, app.name))))

    def _wait_while(self, is_early: Callable[[], bool]) -> None:
        give_up_at = time.monotonic() + self._context.judging.wait_s
        while is_early() and time.monotonic() < give_up_at:
            time.sleep(POLL_S)
