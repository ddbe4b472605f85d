"""Tells when the only server of a service in panic mode has recovered."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from rosterd.config.templates.service_facts import as_checked
from rosterd.model import Server, ServerKey
from rosterd.model.backend_facts import BackendFacts
from rosterd.proxy.own_check import OwnCheck
from rosterd.settings import ServiceSettings
from rosterd.system.event_loop import pause
from rosterd.weights.panic_mode import PanicMode

CHECK_EVERY_S: Final = 1.0


class _LoneServer(NamedTuple):
    server: Server
    service: ServiceSettings


@dataclass(slots=True, kw_only=True, eq=False)
class LoneServers:
    """Checks each server that is the only one of a service in panic mode. `changed` wakes the loop.

    HAProxy cannot try such a check: a failure would leave the service without a server. So the daemon makes the same
    request itself, and enables HAProxy's check again once that succeeds.
    """

    services: Callable[[], tuple[ServiceSettings, ...]]
    facts: Callable[[], Mapping[str, BackendFacts]]
    panic_modes: Callable[[], Mapping[str, PanicMode]]
    changed: Callable[[], object]
    own_check: OwnCheck
    passing: frozenset[ServerKey] = field(default=frozenset(), init=False)
    """The servers that have passed the daemon's last check."""

    async def run(self) -> None:
        while True:
            await self.check()
            await pause(CHECK_EVERY_S)

    async def check(self) -> None:
        lone = self._lone_servers()
        results = await asyncio.gather(*(self.own_check(each.server, each.service) for each in lone.values()))
        passing = frozenset(key for key, has_passed in zip(lone, results, strict=True) if has_passed)
        if passing != self.passing:
            self.passing = passing
            self.changed()

    def _lone_servers(self) -> dict[ServerKey, _LoneServer]:
        panic_modes = self.panic_modes()
        found = {}
        for service in self.services():
            panic_mode = panic_modes.get(service.name)
            if panic_mode and (name := panic_mode.lone_server):
                check_settings = as_checked(service, self.facts()[service.name])
                found[service.name, name] = _LoneServer(panic_mode.checks.servers[name], check_settings)
        return found
