"""Loads and runs the messenger once the settings have `[notify]`."""

import asyncio
import importlib
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from rosterd.config.rollout import EditRollout
from rosterd.escaping import shown_name
from rosterd.members.missing import SHOWN_AFTER_S
from rosterd.model import Status
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.reconcile.state.shared import SharedState
from rosterd.settings.notify import NotifySettings
from rosterd.steering.error_watch import ErrorWatch
from rosterd.system.event_loop import next_time
from rosterd.system.state_writer import StateWriters

if TYPE_CHECKING:
    from rosterd.admin.problem_watch import ProblemWatch
    from rosterd.notify.messenger import Messenger

POLL_EVERY_S: Final = 1.0
NAMED_MISSING_WITHIN_S: Final = SHOWN_AFTER_S + 30.0
"""How long after its failure a member may still be about to be shown as missing."""
MAX_VERDICT_AGE_S: Final = 120.0
"""A daemon that no longer looks for problems would send no message, so it sends no heartbeat either."""


class Notifications:
    def __init__(
        self,
        *,
        state: SharedState,
        rollout: EditRollout,
        is_loop_alive: Callable[[], bool],
        errors: ErrorWatch,
        referenced: FileTracker,
        writers: StateWriters,
    ) -> None:
        self._state = state
        self._rollout = rollout
        self._is_loop_alive = is_loop_alive
        self._errors = errors
        self._referenced = referenced
        self._writers = writers
        self._messenger: Messenger | None = None

    @property
    def error(self) -> str:
        """Why messages do not get out; empty if they do."""
        return self._messenger.error if self._messenger else ""

    async def run(self, problems: ProblemWatch) -> None:
        while not self._settings().is_on or problems.latest is None:
            now = time.monotonic()
            await asyncio.sleep(next_time(now, POLL_EVERY_S) - now)
        await asyncio.to_thread(importlib.import_module, "rosterd.notify.messenger")  # the loop goes on meanwhile
        from rosterd.notify.messenger import BalancerAccess, Messenger  # noqa: PLC0415
        from rosterd.notify.store import Store  # noqa: PLC0415

        balancer = BalancerAccess(
            settings=self._settings,
            name=self._name,
            survey=lambda: problems.latest,
            responses=lambda: self._errors.since_degraded,
            watched_files=lambda: self._referenced.references if self._referenced.is_watching else (),
            has_fresh_failure=self._has_fresh_failure,
            is_working=lambda: self._is_working(problems),
        )
        proxy = self._rollout.newest.settings.proxy
        store = Store(proxy.state_dir, proxy.runtime_socket.parent)
        self._messenger = Messenger(balancer, store, self._writers, time.monotonic)
        await self._messenger.run()

    def _settings(self) -> NotifySettings:
        return self._rollout.newest.settings.notify

    def _name(self) -> str:
        snapshot = self._state.agent.snapshot
        entry = self._state.membership.table.entries.get(shown_name(snapshot.agent)) if snapshot else None
        return entry.node if entry else ""

    def _has_fresh_failure(self) -> bool:
        fresh_from = time.monotonic() - NAMED_MISSING_WITHIN_S
        entries = self._state.membership.table.entries.values()
        return any(each.since > fresh_from and each.status is Status.FAILED for each in entries)

    def _is_working(self, problems: ProblemWatch) -> bool:
        haproxy = self._state.haproxy
        haproxy_responds = haproxy.running is not None and not haproxy.reachability.error
        finds_problems = time.monotonic() < problems.polled_at + MAX_VERDICT_AGE_S
        return self._is_loop_alive() and haproxy_responds and finds_problems
