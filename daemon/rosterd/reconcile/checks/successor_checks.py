"""Checks the members that would get the route of another service. HAProxy cannot, since they have no server yet."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd.model import Server
from rosterd.proxy.own_check import OwnCheck
from rosterd.services.declared.handovers import Handover
from rosterd.settings import ServiceSettings

INTERVAL_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class Successor:
    """The service and the servers that a handover would make."""

    service: ServiceSettings
    servers: Sequence[Server]


class SuccessorChecks:
    """Checks each successor until one of its servers passes, and then calls `wake`.

    `may_reach` applies the policy for addresses.
    """

    def __init__(self, check: OwnCheck, may_reach: Callable[[Server], bool], wake: Callable[[], object]) -> None:
        self._check = check
        self._may_reach = may_reach
        self._wake = wake
        self._successors: Mapping[Handover, Successor] = {}
        self._tasks: dict[Handover, asyncio.Task[None]] = {}

    def first_passed(self, successors: Mapping[Handover, Successor]) -> Handover | None:
        """Check exactly these successors from now on, and return the handover to one that has passed."""
        self._successors = successors
        for handover in self._tasks.keys() - successors.keys():
            self._tasks.pop(handover).cancel()
        for handover in successors:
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
            successor = self._successors[handover]
            for server in filter(self._may_reach, successor.servers):
                if await self._check(server, successor.service):
                    self._wake()
                    return
            await asyncio.sleep(INTERVAL_S)
