"""Checks the members that would get the route of another service. HAProxy cannot, since they have no server yet."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd.model import Server
from rosterd.proxy.own_check import OwnCheck
from rosterd.services.handovers import Handover
from rosterd.settings import ServiceSettings

INTERVAL_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class Heir:
    """The service and the servers that a handover would make."""

    service: ServiceSettings
    servers: Sequence[Server]


class HeirChecks:
    """`may_reach` applies the policy for addresses, and `wake` is called when an heir has passed."""

    def __init__(self, check: OwnCheck, may_reach: Callable[[Server], bool], wake: Callable[[], object]) -> None:
        self._check, self._may_reach, self._wake = check, may_reach, wake
        self._heirs: Mapping[Handover, Heir] = {}
        self._tasks: dict[Handover, asyncio.Task[None]] = {}

    def first_passed(self, heirs: Mapping[Handover, Heir]) -> Handover | None:
        """Check exactly these heirs from now on, and return the handover to one that has passed."""
        self._heirs = heirs
        for handover in self._tasks.keys() - heirs.keys():
            self._tasks.pop(handover).cancel()
        for handover in heirs:
            if handover not in self._tasks:
                self._tasks[handover] = asyncio.create_task(self._until_it_passes(handover))
            elif self._tasks[handover].done():
                self._tasks.pop(handover).result()
                return handover
        return None

    def close(self) -> None:
        self.first_passed({})

    async def _until_it_passes(self, handover: Handover) -> None:
        while True:
            heir = self._heirs[handover]
            for server in filter(self._may_reach, heir.servers):
                if await self._check(server, heir.service):
                    self._wake()
                    return
            await asyncio.sleep(INTERVAL_S)
