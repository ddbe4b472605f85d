"""Changes of servers over HAProxy's runtime API.

The refusals of the running worker are kept, since the same worker will refuse again. Rules:

- A refusal is logged with HAProxy's own text, and makes the difference a reason to reload; a new worker is asked anew.
- A socket that closes, hangs or answers garbage leaves it open what was done: the caller looks again. After two such
  failures in a row HAProxy is reloaded instead: the commands themselves may be the cause.
- A batch is bounded, so that one that is cut short leaves little to look for.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import structlog

from rosterd.model import Action, CutSessions, Running
from rosterd.proxy.runtime_api.actions import Done, Rejected
from rosterd.proxy.runtime_api.worker import PartialQuery
from rosterd.proxy.socket import HAProxySocket, carry_out
from rosterd.telemetry.events import MAX_LISTED, split_groups
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

MAX_BATCH = 500
MAX_FAILURES = 2
MAX_REFUSALS = 10_000
"""Refusals; a worker that refuses more than that is reloaded long before."""


class RuntimeUpdater:
    """Carries out actions on one HAProxy."""

    def __init__(self, socket: HAProxySocket, metrics: Metrics) -> None:
        """Send on this socket."""
        self._socket = socket
        self._metrics = metrics
        self._refused: dict[Action, str] = {}
        self._pid = 0
        self._failures = 0

    @property
    def prefers_reload(self) -> bool:
        """True if it has failed so often in a row that the next step should be a reload."""
        return self._failures >= MAX_FAILURES

    def on_reloaded(self) -> None:
        """Note that HAProxy was reloaded: runtime changes are tried again."""
        self._failures = 0

    def on_reload_failed(self) -> None:
        """Note that HAProxy could not be reloaded instead: runtime changes are tried once more."""
        self._failures = min(self._failures, MAX_FAILURES - 1)

    def refused_by(self, pid: int) -> Mapping[Action, str]:
        """Return what the worker with this pid refused, each with its words."""
        return self._refused if pid == self._pid else {}

    async def apply(
        self, actions: Sequence[Action], before: Running, then: str, some: PartialQuery | None = None
    ) -> tuple[tuple[Action, ...], Running]:
        """Send the actions to the worker; returns what it did, and what it runs now, asked with `then` or for `some`.

        Raises `ProxyUnreachable` or `ProxyGarbled`: then nothing is known of what it did.
        """
        if before.pid != self._pid:
            self._pid, self._refused = before.pid, {}
        done: list[Action] = []
        running = before
        for start in range(0, len(actions), MAX_BATCH):
            part = actions[start : start + MAX_BATCH]
            self._failures += 1
            results, running = await carry_out(self._socket, part, then, some)
            self._failures = 0
            # An action that is neither done nor refused found a busy server: the plan asks again.
            pairs = list(zip(part, results, strict=True))
            done += (now_done := [action for action, result in pairs if isinstance(result, Done)])
            self._note_cuts([action for action in now_done if isinstance(action, CutSessions)])
            self._take_refusals([(action, result.text) for action, result in pairs if isinstance(result, Rejected)])
        return tuple(done), running

    def _take_refusals(self, refusals: Sequence[tuple[Action, str]]) -> None:
        for action, text in refusals:
            self._metrics.refused(action)
            if len(self._refused) < MAX_REFUSALS:
                self._refused[action] = text
        many, single = split_groups(refusals, lambda refusal: (refusal[0].service, type(refusal[0]).__name__))
        for (service, command), alike in many.items():
            log.warning(
                "runtime.commands_rejected",
                service=service,
                command=command,
                servers_total=len(alike),
                names=[action.name for action, _ in alike[:MAX_LISTED]],
                error=alike[0][1],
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

    def _note_cuts(self, cuts: Sequence[CutSessions]) -> None:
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
