"""Feeds `weights.ejection` with HAProxy's counters."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from math import ceil
from typing import Final

from rosterd.model.counters import Counters, Reading
from rosterd.reconcile.observe.watches.counter_feed import Interest
from rosterd.settings import ServiceSettings
from rosterd.weights.ejection import Ejection, Outliers, outliers_after

COUNT_EVERY_S: Final = 1.0
MAX_COUNT_EVERY_S: Final = 5.0
MAX_COUNTING_SHARE: Final = 0.02
"""With thousands of servers the counters are read less often, so that it takes about this part of the time."""

_NO_OUTLIERS: Final = Outliers()


@dataclass(slots=True, kw_only=True, eq=False)
class OutlierWatch:
    """Finds the outliers of the services with `error_limit`. `changed` wakes the loop."""

    services: Callable[[], tuple[ServiceSettings, ...]]
    changed: Callable[[], object]
    clock: Callable[[], float]
    found: Mapping[str, Outliers] = field(default_factory=dict, init=False)

    def ejected_in(self, service: ServiceSettings) -> Mapping[str, Ejection]:
        return self.found.get(service.name, _NO_OUTLIERS).out if service.error_limit else {}

    def interest(self, took_s: float) -> Interest:
        affordable_s = ceil(took_s / MAX_COUNTING_SHARE)
        every_s = min(MAX_COUNT_EVERY_S, max(COUNT_EVERY_S, affordable_s))
        return Interest([each.name for each in self.services() if each.error_limit], every_s)

    async def on_reading(self, reading: Reading | None) -> None:
        services = [service for service in self.services() if service.error_limit]
        if reading is None and services:
            return  # a HAProxy that does not respond changes nothing
        counters = _counters_by_service(reading) if reading else {}
        now = self.clock()
        before = self.found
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


def _counters_by_service(reading: Reading) -> dict[str, dict[str, Counters]]:
    by_service: dict[str, dict[str, Counters]] = {}
    for (service, server), counters in reading.counters.items():
        by_service.setdefault(service, {})[server] = counters
    return by_service
