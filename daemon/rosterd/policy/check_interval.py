"""The pace of health checks: HAProxy checks thousands of servers less often than a few. Pure.

Each check is a connection. With 10,000 servers and an interval of 2 s there would be 5,000 a second, which fills the
kernel's table of tracked connections within a minute; then the clients' connections fail too. Rules:

- All services together have at most `proxy.max_checks_per_s` checks of servers that are up.
- If there are more, the interval of the service with the most checks a second is doubled, again and again. A small
  service beside a large one keeps its interval.
- Each new interval needs a reload. So all intervals stay while the checks use less than the limit, and at least half of
  three quarters of it: a cluster that grows and shrinks by a few members keeps them.
- Else all services get new intervals, with which the checks use at most three quarters of the limit. Otherwise each
  further server among a thousand services would need a reload for the interval of one of them. The same goes for the
  first intervals of several services. The first interval of a single one leaves a little room, so that the next members
  that join need no reload.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from heapq import heapify, heappop, heappush
from math import ceil

from rosterd.model import Backend
from rosterd.settings import Settings

_PART_AT_FIRST = 0.95
"""The part of the limit that the checks of a single service may use at first."""

_PART_AFTER_CHANGE = 0.75
"""The part of the limit that the checks may use with new intervals."""


def paced(
    backends: Sequence[Backend], settings: Settings, tracking: Container[str], before: Sequence[Backend]
) -> tuple[Backend, ...]:
    """Return the services with the factors of their check intervals; `before` has them with the last factors.

    The services in `tracking` have no checks: their servers take their health from another service.
    """
    checks_per_s = {
        each.service: len(each.servers) / service.check.interval_s
        for each, service in zip(backends, settings.services, strict=True)
        if each.servers and each.service not in tracking
    }
    limit, last = float(settings.proxy.max_checks_per_s), {each.service: each for each in before}
    lowest = _factors(checks_per_s, limit if before else limit * _PART_AT_FIRST)
    factors: Mapping[str, int] = {
        service: last[service].check_interval_factor if service in last else lowest[service] for service in lowest
    }
    used = sum(each / factors[service] for service, each in checks_per_s.items())
    is_first_of_several = not before and sum(factor > 1 for factor in lowest.values()) > 1
    if is_first_of_several or not limit * _PART_AFTER_CHANGE / 2 < used <= limit:
        factors = _factors(checks_per_s, limit * _PART_AFTER_CHANGE)
    return tuple(_with_factor(each, factors.get(each.service), last.get(each.service)) for each in backends)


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
