"""How long an old worker of HAProxy may finish the requests of each service.

HAProxy has one limit for a whole worker (`hard-stop-after`): the longest time of all services. The daemon closes the
requests of the others when their time is over.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from rosterd.settings.proxy_settings import ProxySettings
from rosterd.settings.service_settings import ServiceSettings


def max_hard_stop_s(proxy: ProxySettings, services: Iterable[ServiceSettings]) -> float:
    """Return how long an old worker may live."""
    return max((proxy.hard_stop_after_s, *(_stop_s(proxy, each) for each in services)))


def earlier_stops(proxy: ProxySettings, services: Iterable[ServiceSettings]) -> Mapping[str, float]:
    """Return the time of each service whose requests end before their worker does."""
    services = tuple(services)
    longest = max_hard_stop_s(proxy, services)
    stops = {each.name: _stop_s(proxy, each) for each in services}
    return {service: stop for service, stop in stops.items() if stop < longest}


def _stop_s(proxy: ProxySettings, service: ServiceSettings) -> float:
    return (service.hard_stop_after_s or proxy.hard_stop_after_s) + service.wait_for_server_s
