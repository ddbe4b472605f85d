"""An hour of traffic, as the daemon's recorder stores it."""

import math

from rosterd.admin.traffic import SLOT_S, SLOTS, TrafficHistory
from rosterd.proxy.runtime_api.stats import ServiceCounters


def busy_hour(now: float, *services: str) -> TrafficHistory:
    """Return the history of services with varying traffic, and an outage of two minutes a quarter of an hour ago.

    One change was made a minute before the outage, and another one ended it.
    """
    history = TrafficHistory()
    begin, end = SLOTS - 90, SLOTS - 78
    requests = errors = 0
    for slot in range(-1, SLOTS):
        at = now + (slot - SLOTS + 1) * SLOT_S
        is_out = begin <= slot < end
        new = int(400 + 150 * math.sin(slot / 25))
        requests += new
        errors += new if is_out else 0
        counters = ServiceCounters(requests, requests // 50, errors, requests // 100, 900 if slot % 50 == 7 else 12)
        if slot in (begin - 6, end):
            history.note_changes(at, [("servers.changed", f"ab12.{slot}")])
        history.add(at, dict.fromkeys(services, counters), dict.fromkeys(services, (0 if is_out else 3, 3)))
    return history
