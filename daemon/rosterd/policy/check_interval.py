"""Longer health check intervals for services with thousands of servers.

Each check is a connection. With 10,000 servers and an interval of 2 s there would be 5,000 a second, which fills the
kernel's connection tracking table within a minute; then clients' connections fail too.

- All services together get at most `proxy.max_checks_per_s` checks of servers that are up.
- Above that, the interval of the service with the highest check rate is doubled, repeatedly. A small service beside a
  large one keeps its interval.
- A new interval needs a reload, so there is hysteresis: all intervals stay while the checks use between 3/8 of the
  limit and all of it.
- Outside that range all services get new intervals that use at most 3/4 of the limit. Otherwise each new server among a
  thousand services would cause a reload. The same holds at the start if several services are slowed. A single one
  leaves a little headroom, so that the next members join without a reload.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import compress, count, repeat
from math import ceil, fsum
from operator import is_not, truediv

from rosterd.model import Backend
from rosterd.settings import ServiceSettings

_PART_AT_FIRST = 0.95
"""The part of the limit that the checks of a single service may use at first."""

_PART_AFTER_CHANGE = 0.75
"""The part of the limit that the checks may use with new intervals."""


def paced(
    backends: Sequence[Backend],
    services: Sequence[ServiceSettings],
    max_checks_per_s: float,
    unpaced: Container[str],
    before: Sequence[Backend],
) -> tuple[Backend, ...]:
    """Return the backends with their check interval factors; `before` has the previous factors.

    The checks of the services in `unpaced` are not ours to slow. In the others, the interval is that of the settings.
    """
    checks_per_s = {
        each.service: len(each.servers) / service.check.interval_s
        for each, service in zip(backends, services, strict=True)
        if each.servers and each.service not in unpaced
    }
    limit, last = float(max_checks_per_s), {each.service: each for each in before}
    lowest = _factors(checks_per_s, limit if before else limit * _PART_AT_FIRST)
    factors: Mapping[str, int] = {
        service: last[service].check_interval_factor if service in last else lowest[service] for service in checks_per_s
    }
    used = fsum(map(truediv, checks_per_s.values(), factors.values()))
    is_first_of_several = not before and sum(factor > 1 for factor in lowest.values()) > 1
    if is_first_of_several or not _is_in_range(used, limit):
        factors = _factors(checks_per_s, limit * _PART_AFTER_CHANGE)
    factors = {**factors, **{each.service: 1 for each in backends if each.service in unpaced}}
    return tuple(_with_factor(each, factors.get(each.service), last.get(each.service)) for each in backends)


class Pacer:
    """Returns what `paced` does. While the factors stay, it visits only the services whose servers have changed."""

    def __init__(self) -> None:
        self._limits: tuple[object, ...] = ()
        self._given: Sequence[Backend] = ()
        self._result: tuple[Backend, ...] = ()
        self._rates: list[float] = []
        self._is_slowed = False

    def paced(
        self,
        backends: Sequence[Backend],
        services: Sequence[ServiceSettings],
        max_checks_per_s: float,
        unpaced: Container[str],
        before: Sequence[Backend],
    ) -> tuple[Backend, ...]:
        limits = services, max_checks_per_s, unpaced
        if before and before is self._result and limits == self._limits:
            found, rates = list(before), self._rates.copy()
            for place in compress(count(), map(is_not, backends, self._given)):
                found[place] = _with_factor(backends[place], None, before[place])
                rates[place] = _rate(found[place], services[place], unpaced)
            used = fsum(rates)
            if _is_in_range(used, max_checks_per_s) or (used <= max_checks_per_s and not self._is_slowed):
                self._given, self._result, self._rates = backends, tuple(found), rates
                return self._result
        self._limits, self._given = limits, backends
        self._result = paced(backends, services, max_checks_per_s, unpaced, before)
        self._rates = list(map(_rate, self._result, services, repeat(unpaced)))
        self._is_slowed = any(each.check_interval_factor > 1 for each in self._result)
        return self._result


def _rate(backend: Backend, service: ServiceSettings, unpaced: Container[str]) -> float:
    if backend.service in unpaced:
        return 0.0
    return len(backend.servers) / service.check.interval_s / backend.check_interval_factor


def _is_in_range(used: float, limit: float) -> bool:
    return limit * _PART_AFTER_CHANGE / 2 < used <= limit


def _factors(checks_per_s: Mapping[str, float], limit: float) -> Mapping[str, int]:
    """Return the smallest factors with which there are at most `limit` checks a second."""
    factors, total = dict.fromkeys(checks_per_s, 1), sum(checks_per_s.values())
    if total <= limit:
        return factors
    # A thousand services often have as many checks each: they are taken together.
    alike: dict[float, list[str]] = {}
    for service, each in checks_per_s.items():
        alike.setdefault(each, []).append(service)
    busiest = [-each for each in alike]
    heapify(busiest)
    while total > limit:
        each = -heappop(busiest)
        services, saved = sorted(alike.pop(each)), each / 2
        number = min(len(services), ceil((total - limit) / saved))
        for service in services[:number]:
            factors[service] *= 2
        total -= number * saved
        for pace, some in ((saved, services[:number]), (each, services[number:])):
            if some and pace not in alike:
                heappush(busiest, -pace)
            if some:
                alike.setdefault(pace, []).extend(some)
    return factors


def _with_factor(backend: Backend, factor: int | None, last: Backend | None) -> Backend:
    """Return the service with this factor, or the last one if it has no checks; the last object if nothing differs."""
    if factor is None:
        factor = 1 if last is None else last.check_interval_factor
    if last is not None and (last.servers is backend.servers and last.check_interval_factor == factor):
        return last
    return backend if backend.check_interval_factor == factor else backend.with_factor(factor)
