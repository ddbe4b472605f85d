"""Decides when a reload completes an earlier one, or a start: for a late answer of DNS, or to end a needless ramp.

As with `file_reloads`, no line changes, so it is no part of a plan, and all other changes go on while it waits.
A follow-up looks no name up, and each cause has one attempt. So no follow-up leads to another.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from rosterd.errors import ProxyError
from rosterd.model import Reason, ReasonKind, Reload, Running
from rosterd.proxy.config_text.carried_state import AddressChange, Answer
from rosterd.proxy.config_text.state_file import reads_server_state
from rosterd.proxy.installer import Installer
from rosterd.proxy.old_process import read_address_changes
from rosterd.reconcile.config_updater import ConfigUpdater
from rosterd.reconcile.planning.returning_servers import ReturningServers

RETRY_S: Final = 1.0
"""How often a follow-up asks a silent HAProxy again, or counts the old workers that it waits for."""


class FollowUpReloads:
    def __init__(
        self, installer: Installer, updater: ConfigUpdater, wake: Callable[[], object], clock: Callable[[], float]
    ) -> None:
        self.returning = ReturningServers()
        self._installer = installer
        self._lookups = installer.lookups
        self._lookups.on_answer = wake
        self._updater = updater
        self._clock = clock
        self._answers: Mapping[str, Answer] = {}
        """The late answers that were judged last."""
        self._not_before = self._began_at = clock()

    @property
    def due_at(self) -> float | None:
        times = (self._not_before, self.returning.due_at)
        return min((at for at in times if at is not None and at > self._clock()), default=None)

    async def next_reload(self, running: Running | None, *, is_idle: bool) -> Reload | None:
        """Return the reload to make now, if any; the caller then calls `finish`. `is_idle` is as in `FileReloads`."""
        if running is None:
            return None
        self.returning.see(running, self._clock())
        has_cause = bool(self._lookups.unused) or self.returning.reasons(self._clock())
        if not (is_idle and has_cause) or self._clock() < self._not_before:
            return None
        try:
            reasons = (*await self._moves(), *self.returning.reasons(self._clock()))
        except ProxyError:  # the next poll reports it
            self._wait()
            return None
        if not reasons:
            return None
        if await self._updater.obstacle_to_reload(reasons[0].kind):
            self._wait()
            return None
        self._began_at = self._clock()
        return Reload(reasons)

    def finish(self) -> None:
        """Take the result of the reload that `next_reload` has returned."""
        last = self._updater.last_reload
        if last is None or last.at < self._began_at:  # it was postponed
            self._wait()
            return
        self._lookups.discard(self._answers)
        if self.returning.reasons(self._began_at):
            self.returning.end()

    async def _moves(self) -> tuple[Reason, ...]:
        """Return a reason for each server to which a late answer gives another address."""
        self._answers = self._lookups.unused
        moves = await self._address_changes() if self._answers else []
        if not moves:
            self._lookups.discard(self._answers)
        return tuple(
            Reason(ReasonKind.ADDRESS, f"{'/'.join(each.key)}: {each.name} resolves to {each.address}, a late answer")
            for each in moves
        )

    async def _address_changes(self) -> list[AddressChange]:
        installer, text = self._installer, self._updater.config_on_disk() or ""
        workers = (await installer.master.processes()).workers
        if not workers or not reads_server_state(text, str(installer.file.server_state)):
            return []
        ask = partial(installer.master.ask_worker, workers[0])
        return await read_address_changes(ask, text, installer.members, self._answers)

    def _wait(self) -> None:
        self._not_before = self._clock() + RETRY_S
