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

from collections.abc import Container, Iterator, Mapping, Sequence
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
    limit = float(max_checks_per_s)
    last = {each.service: each for each in before}
    lowest = _factors(checks_per_s, limit if before else limit * _PART_AT_FIRST)
    factors: Mapping[str, int] = {
        service: last[service].check_interval_factor if service in last else lowest[service] for service in checks_per_s
    }
    used = fsum(map(truediv, checks_per_s.values(), factors.values()))
    starts_with_several_slowed = not before and sum(factor > 1 for factor in lowest.values()) > 1
    if starts_with_several_slowed or not _is_in_range(used, limit):
        factors = _factors(checks_per_s, limit * _PART_AFTER_CHANGE)
    not_slowed = {each.service: 1 for each in backends if each.service in unpaced}
    factors = {**factors, **not_slowed}
    return tuple(_with_factor(each, factors.get(each.service), last.get(each.service)) for each in backends)


class Pacer:
    """Caches `paced`: while the factors stay, it visits only the services whose servers have changed."""

    def __init__(self) -> None:
        self._limits: tuple[object, ...] = ()
        self._last_backends: Sequence[Backend] = ()
        self._result: tuple[Backend, ...] = ()
        self._rates: list[float] = []
        """The checks a second of each backend of `_result`."""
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
            updated = list(before)
            rates = self._rates.copy()
            for index in _changed_indexes(backends, self._last_backends):
                updated[index] = _with_factor(backends[index], None, before[index])
                rates[index] = _checks_per_s(updated[index], services[index], unpaced)
            used = fsum(rates)
            if _is_in_range(used, max_checks_per_s) or (used <= max_checks_per_s and not self._is_slowed):
                self._last_backends = backends
                self._result = tuple(updated)
                self._rates = rates
                return self._result
        self._limits = limits
        self._last_backends = backends
        self._result = paced(backends, services, max_checks_per_s, unpaced, before)
        self._rates = list(map(_checks_per_s, self._result, services, repeat(unpaced)))
        self._is_slowed = any(each.check_interval_factor > 1 for each in self._result)
        return self._result


def _changed_indexes(backends: Sequence[Backend], before: Sequence[Backend]) -> Iterator[int]:
    """Yield the indexes at which the two have different objects. The loop runs in C: there may be a thousand."""
    return compress(count(), map(is_not, backends, before))


def _checks_per_s(backend: Backend, service: ServiceSettings, unpaced: Container[str]) -> float:
    if backend.service in unpaced:
        return 0.0
    return len(backend.servers) / service.check.interval_s / backend.check_interval_factor


def _is_in_range(used: float, limit: float) -> bool:
    """Return whether so many checks a second are within the range of the hysteresis."""
    return limit * _PART_AFTER_CHANGE / 2 < used <= limit


def _factors(checks_per_s: Mapping[str, float], limit: float) -> Mapping[str, int]:
    """Return the smallest factors with which there are at most `limit` checks a second."""
    factors = dict.fromkeys(checks_per_s, 1)
    total = sum(checks_per_s.values())
    if total <= limit:
        return factors
    # A thousand services often have the same rate, so those are slowed in one step.
    by_rate: dict[float, list[str]] = {}
    for service, rate in checks_per_s.items():
        by_rate.setdefault(rate, []).append(service)
    highest_first = [-rate for rate in by_rate]
    heapify(highest_first)
    while total > limit:
        rate = -heappop(highest_first)
        services = sorted(by_rate.pop(rate))
        halved = rate / 2
        number = min(len(services), ceil((total - limit) / halved))
        slowed = services[:number]
        for service in slowed:
            factors[service] *= 2
        total -= number * halved
        for new_rate, group in ((halved, slowed), (rate, services[number:])):
            if not group:
                continue
            if new_rate not in by_rate:
                heappush(highest_first, -new_rate)
            by_rate.setdefault(new_rate, []).extend(group)
    return factors


def _with_factor(backend: Backend, factor: int | None, last: Backend | None) -> Backend:
    """Return the backend with this factor, or with its last one for None; the object `last` if nothing differs."""
    if factor is None:
        factor = 1 if last is None else last.check_interval_factor
    if last is not None and (last.servers is backend.servers and last.check_interval_factor == factor):
        return last
    return backend if backend.check_interval_factor == factor else backend.with_factor(factor)
