"""Decides when a reload completes an earlier one, or a start: for a late answer of DNS, or to end a needless ramp.

As with `file_reloads`, no line changes, so it is no part of a plan, and all other changes go on while it waits.
A follow-up looks no name up, and each cause has one attempt. So no follow-up leads to another.
"""

from collections.abc import Callable, Container, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from rosterd.errors import ProxyError
from rosterd.model import Reason, ReasonKind, Reload, Running, ServerKey
from rosterd.proxy.config_text.state_file import reads_server_state
from rosterd.proxy.kept.name_lookups import NameLookups
from rosterd.proxy.kept.old_process import read_address_changes
from rosterd.proxy.kept.server_rows import AddressChange, Answer
from rosterd.proxy.reload import Master
from rosterd.reconcile.apply.worker_limit import WorkerLimit
from rosterd.reconcile.config_on_disk import ConfigOnDisk
from rosterd.reconcile.journal.reload_history import ReloadHistory
from rosterd.reconcile.plan.returning_servers import ReturningServers

RETRY_S: Final = 1.0
"""How often a follow-up asks a silent HAProxy again, or counts the old workers that it waits for."""


class FollowUpReloads:
    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        lookups: NameLookups,
        master: Master,
        server_state: Path,
        disk: ConfigOnDisk,
        worker_limit: WorkerLimit,
        history: ReloadHistory,
        wake: Callable[[], object],
        clock: Callable[[], float],
    ) -> None:
        self._returning = ReturningServers()
        self._lookups = lookups
        self._lookups.on_answer = wake
        self._master = master
        self._server_state = server_state
        self._disk = disk
        self._worker_limit = worker_limit
        self._history = history
        self._clock = clock
        self._answers: Mapping[str, Answer] = {}
        """The late answers that were judged last."""
        self._not_before = clock()
        self._began_at = self._not_before

    @property
    def due_at(self) -> float | None:
        times = (self._not_before, self._returning.due_at)
        return min((at for at in times if at is not None and at > self._clock()), default=None)

    @property
    def warm(self) -> Container[ServerKey]:
        """The servers whose `slowstart` a follow-up ends."""
        return self._returning.keys

    def start_from(self, stored_config: str) -> None:
        """Learn from the file of an earlier daemon which servers have served before."""
        self._returning.load_stored(stored_config)

    async def next_reload(
        self, running: Running | None, members: Container[ServerKey], *, is_idle: bool
    ) -> Reload | None:
        """Return the reload to make now, if any; the caller then calls `finish`. `is_idle` is as in `FileReloads`."""
        if running is None:
            return None
        self._returning.update_from(running, self._clock())
        has_cause = bool(self._lookups.unused) or self._returning.reasons(self._clock())
        if not (is_idle and has_cause) or self._clock() < self._not_before:
            return None
        try:
            moves = await self._reasons_from_dns(members)
        except ProxyError:  # the next poll reports it
            self._retry_later()
            return None
        reasons = (*moves, *self._returning.reasons(self._clock()))
        if not reasons:
            return None
        if await self._worker_limit.obstacle(reasons[0].kind):
            self._retry_later()
            return None
        self._began_at = self._clock()
        return Reload(reasons)

    def finish(self) -> None:
        """Record the result of the reload that `next_reload` has returned."""
        if self._history.last_since(self._began_at) is None:  # it was postponed
            self._retry_later()
            return
        self._lookups.discard(self._answers)
        if self._returning.reasons(self._began_at):
            self._returning.end()

    async def _reasons_from_dns(self, members: Container[ServerKey]) -> tuple[Reason, ...]:
        """Return a reason for each server to which a late answer gives another address."""
        self._answers = self._lookups.unused
        moves = await self._address_changes(members) if self._answers else []
        if not moves:
            self._lookups.discard(self._answers)
        return tuple(
            Reason(ReasonKind.ADDRESS, f"{'/'.join(each.key)}: {each.name} resolves to {each.address}, a late answer")
            for each in moves
        )

    async def _address_changes(self, members: Container[ServerKey]) -> list[AddressChange]:
        text = self._disk.read() or ""
        workers = (await self._master.processes()).workers
        if not workers or not reads_server_state(text, str(self._server_state)):
            return []
        ask = partial(self._master.ask_worker, workers[0])
        return await read_address_changes(ask, text, members, self._answers)

    def _retry_later(self) -> None:
        self._not_before = self._clock() + RETRY_S
