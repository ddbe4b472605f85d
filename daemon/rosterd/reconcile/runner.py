"""Runs one pass after another: sleeps in between, survives a bug, and stops gracefully."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import structlog

from rosterd.config.editing.edits import Edits
from rosterd.config.rollout import EditRollout
from rosterd.reconcile.apply.stage import ApplyStage
from rosterd.reconcile.decide.stage import DecideStage
from rosterd.reconcile.observe.stage import ObserveStage
from rosterd.reconcile.plan.stage import PlanStage
from rosterd.reconcile.reconciler import Reconciler
from rosterd.reconcile.state.shared import SharedState
from rosterd.reconcile.verdicts.retries import Retries
from rosterd.reconcile.wakeup import Wakeup
from rosterd.system.sd_notify import Notifier
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

MAX_REQUESTS_PER_PASS = 20
"""Socket timeouts that the watchdog allows for one pass."""

AFTER_BUG_S = 1.0
"""The pause after a pass that has raised an error, which the next one may well repeat."""


class Runner:
    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        reconciler: Reconciler,
        observe: ObserveStage,
        decide: DecideStage,
        plan: PlanStage,
        apply: ApplyStage,
        state: SharedState,
        edits: Edits,
        rollout: EditRollout,
        retries: Retries,
        wakeup: Wakeup,
        notifier: Notifier,
        metrics: Metrics,
        clock: Callable[[], float],
    ) -> None:
        self.version = 0
        """Changes whenever the state of the loop may have."""
        self._pass_began_at: float | None = None
        self._reconciler = reconciler
        self._observe = observe
        self._decide = decide
        self._plan = plan
        self._apply = apply
        self._state = state
        self._edits = edits
        self._rollout = rollout
        self._retries = retries
        self._wakeup = wakeup
        self._notifier = notifier
        self._metrics = metrics
        self._clock = clock

    async def run(self, stop: asyncio.Event) -> None:
        """Reconcile until `stop` is set; then finish the pass, and leave HAProxy able to go on alone."""
        stopped = asyncio.create_task(stop.wait(), name="stop")
        stopped.add_done_callback(lambda _: self._wakeup.set())
        try:
            while not stop.is_set():
                self._pass_began_at = self._clock()
                self.version += 1
                idle_s = await self._make_pass(stopped)
                self._pass_began_at = None
                self.version += 1
                await self._sleep(idle_s)
            self._notifier.stopping()
            await self._apply.hand_over()
        finally:
            stopped.cancel()
            self._observe.close()
            self._decide.close()
            self._plan.close()
            await self._apply.close()

    def seconds_to_next_pass(self) -> float:
        """Return how long the loop may sleep if nothing wakes it."""
        now = self._clock()
        times = self._observe.due_at(now), self._decide.due_at(now), self._apply.due_at(now)
        return max(0.0, min(at for at in times if at is not None) - now)

    @property
    def is_alive(self) -> bool:
        """False once a pass has outlasted all of its timeouts together."""
        if self._pass_began_at is None:
            return True
        proxy = self._rollout.newest.settings.proxy
        max_s = 2 * proxy.validate_timeout_s + proxy.reload_timeout_s + MAX_REQUESTS_PER_PASS * proxy.socket_timeout_s
        return self._clock() < self._pass_began_at + max_s

    async def _make_pass(self, stopped: asyncio.Task[bool]) -> float:
        """Make a pass, and return the seconds until the next. A bug must not end the daemon: a new poll may heal it."""
        try:
            await self._reconciler.reconcile()
            self._edits.note_verdict()
            self._notifier.status(self._status_line())
            return self.seconds_to_next_pass()
        except Exception:
            log.exception("reconcile.failed", effect="the daemon reads again what HAProxy runs")
            self._metrics.pass_failed()
            self._observe.forget_haproxy()
            self._apply.cancel_reload()
            self._retries.back_off_both()
            await asyncio.wait({stopped}, timeout=AFTER_BUG_S)
            return 0.0

    async def _sleep(self, max_s: float) -> None:
        if self._wakeup.is_set():
            await asyncio.sleep(0)  # back-to-back passes must not starve the other tasks
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(max_s):
                await self._wakeup.wait()

    def _status_line(self) -> str:
        """Return the line that `systemctl status` shows."""
        errors = {
            "Serf": self._state.agent.reachability.error,
            "HAProxy": self._state.haproxy.reachability.error,
            "edit": self._rollout.error,
            "apply": self._retries.error,
        }
        problems = (f"{side}: {error.splitlines()[0]}" for side, error in errors.items() if error)
        return "; ".join((f"{self._state.decisions.server_count} servers", *problems))
