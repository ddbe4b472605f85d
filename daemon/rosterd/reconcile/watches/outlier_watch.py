"""Feeds `weights.ejection` with HAProxy's counters."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from math import ceil
from typing import Final

from rosterd.errors import ProxyError
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.stats import SHOW_SERVER_STAT, counters_in
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import ServiceSettings
from rosterd.system.event_loop import in_slices, pause
from rosterd.weights.ejection import Counters, Ejection, Outliers, outliers_after

COUNTS_WITHIN_S: Final = 2.0
COUNT_EVERY_S: Final = 1.0
MAX_COUNT_EVERY_S: Final = 5.0
MAX_COUNTING_SHARE: Final = 0.02
"""With thousands of servers the counters are read less often, so that it takes about this part of the time."""

_NO_OUTLIERS: Final = Outliers()


@dataclass(slots=True, kw_only=True, eq=False)
class OutlierWatch:
    """Reads HAProxy's counters for services with `error_limit`, and finds the outliers. `changed` wakes the loop."""

    socket: HAProxySocket
    services: Callable[[], tuple[ServiceSettings, ...]]
    changed: Callable[[], object]
    clock: Callable[[], float]
    found: Mapping[str, Outliers] = field(default_factory=dict, init=False)

    def ejected_in(self, service: ServiceSettings) -> Mapping[str, Ejection]:
        return self.found.get(service.name, _NO_OUTLIERS).out if service.error_limit else {}

    async def run(self) -> None:
        while True:
            began_at = self.clock()
            await self.read()
            rest_s = ceil((self.clock() - began_at) / MAX_COUNTING_SHARE)
            await pause(min(MAX_COUNT_EVERY_S, max(COUNT_EVERY_S, rest_s)))

    async def read(self) -> None:
        """Read once, if a service needs it; a HAProxy that does not answer changes nothing."""
        services = [service for service in self.services() if service.error_limit]
        try:
            rows = await in_slices(counters_in(await self.socket.ask(SHOW_SERVER_STAT))) if services else []
        except ProxyError:
            return
        counters = dict[str, dict[str, Counters]]()
        for (name, server), row in rows:
            if server != WAIT_SERVER:
                counters.setdefault(name, {})[server] = row
        now, before = self.clock(), self.found
        self.found = {
            each.name: outliers_after(
                before.get(each.name, _NO_OUTLIERS),
                counters.get(each.name, {}),
                each.error_limit,
                each.max_ejected_ratio,
                now,
            )
            for each in services
        }
        if any(each.out != before.get(name, _NO_OUTLIERS).out for name, each in self.found.items()):
            self.changed()
