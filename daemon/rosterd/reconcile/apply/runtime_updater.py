"""Sends actions to HAProxy's runtime API, and remembers what the worker has refused.

The same worker would refuse again, so a refusal becomes a reason to reload. A socket that closes, hangs or returns
garbage leaves open what was done. If that happens twice in a row the commands may be the cause, and HAProxy is reloaded
instead.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import structlog

from rosterd.model import Action, CutSessions, Running
from rosterd.proxy.runtime_api.actions import Done, Rejected, shown_refusal
from rosterd.proxy.runtime_api.worker import PartialQuery
from rosterd.proxy.socket import HAProxySocket, carry_out
from rosterd.telemetry.events import MAX_LISTED, split_groups
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

MAX_BATCH = 500
MAX_FAILURES = 2
MAX_REFUSALS = 10_000
"""A worker that refuses commands is reloaded long before this many."""


class _Refusal(NamedTuple):
    action: Action
    text: str


class RuntimeUpdater:
    def __init__(self, socket: HAProxySocket, metrics: Metrics) -> None:
        self._socket = socket
        self._metrics = metrics
        self._refused: dict[Action, str] = {}
        self._pid = 0
        """The worker that has refused these actions."""
        self._failures = 0
        """The batches in a row whose result is not known."""

    @property
    def prefers_reload(self) -> bool:
        return self._failures >= MAX_FAILURES

    def on_reloaded(self) -> None:
        self._failures = 0

    def on_reload_failed(self) -> None:
        """Give the runtime API one more try."""
        self._failures = min(self._failures, MAX_FAILURES - 1)

    def refused_by(self, pid: int) -> Mapping[Action, str]:
        """Return the actions that this worker has refused, each with its response."""
        return self._refused if pid == self._pid else {}

    async def apply(
        self, actions: Sequence[Action], before: Running, then: str, some: PartialQuery | None = None
    ) -> tuple[tuple[Action, ...], Running]:
        """Return the actions that succeeded, and what HAProxy runs now according to the query `some` or else `then`.

        Raises `ProxyUnreachable` or `ProxyGarbled`: any number of the actions may have run.
        """
        if before.pid != self._pid:
            self._pid = before.pid
            self._refused = {}
        done: list[Action] = []
        running = before
        for start in range(0, len(actions), MAX_BATCH):
            batch = actions[start : start + MAX_BATCH]
            self._failures += 1  # it stays counted if the next line raises
            results, running = await carry_out(self._socket, batch, then, some)
            self._failures = 0
            # An action that is neither done nor refused found a busy server: the plan asks again.
            pairs = list(zip(batch, results, strict=True))
            succeeded = [action for action, result in pairs if isinstance(result, Done)]
            refusals = [
                _Refusal(action, shown_refusal(action, result.text))
                for action, result in pairs
                if isinstance(result, Rejected)
            ]
            done += succeeded
            self._log_cuts([action for action in succeeded if isinstance(action, CutSessions)])
            self._record_refusals(refusals)
        return tuple(done), running

    def _record_refusals(self, refusals: Sequence[_Refusal]) -> None:
        for action, text in refusals:
            self._metrics.refused(action)
            if len(self._refused) < MAX_REFUSALS:
                self._refused[action] = text
        many, single = split_groups(refusals, lambda refusal: (refusal.action.service, type(refusal.action).__name__))
        for (service, command), alike in many.items():
            log.warning(
                "runtime.commands_rejected",
                service=service,
                command=command,
                servers_total=len(alike),
                names=[action.name for action, _ in alike[:MAX_LISTED]],
                error=alike[0].text,
                effect="HAProxy is reloaded instead",
            )
        for action, text in single:
            log.warning(
                "runtime.command_rejected",
                service=action.service,
                server=action.name,
                command=type(action).__name__,
                error=text,
                effect="HAProxy is reloaded instead",
            )

    def _log_cuts(self, cuts: Sequence[CutSessions]) -> None:
        many, single = split_groups(cuts, lambda cut: cut.service)
        for service, alike in many.items():
            log.warning(
                "servers.sessions_cut",
                service=service,
                servers_total=len(alike),
                names=[cut.name for cut in alike[:MAX_LISTED]],
                sessions=sum(cut.sessions for cut in alike),
            )
        for cut in single:
            log.warning("sessions.cut", service=cut.service, server=cut.name, sessions=cut.sessions)
        self._metrics.cut(sum(cut.sessions for cut in cuts))
