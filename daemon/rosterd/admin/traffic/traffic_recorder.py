"""Reads each service's counters from HAProxy every ten seconds, for the traffic history.

One small answer of HAProxy, whatever the number of servers, on a connection of its own. A HAProxy that does not answer
leaves a gap.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from rosterd.admin.traffic.traffic_history import SLOT_S, TrafficHistory, slot_between
from rosterd.errors import ProxyError
from rosterd.model.running import WAIT_SERVER, WAIT_SERVER_ID
from rosterd.proxy.runtime_api.service_counters import SHOW_SERVICES, Counters, counters_in
from rosterd.proxy.runtime_api.show_stat import parse_sessions
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.report import Report
from rosterd.telemetry.counters import Metrics
from rosterd.telemetry.event_buffer import EventBuffer

CHANGES = frozenset({"servers.changed", "proxy.reloaded", "proxy.restarted", "config.candidate_loaded"})
"""Events that may change the traffic."""


@dataclass(slots=True, kw_only=True)
class TrafficRecorder:
    """Adds a slot to the history at the end of each; `clock` is monotonic seconds."""

    history: TrafficHistory
    events: EventBuffer
    report: Callable[[], Report]
    socket: HAProxySocket
    clock: Callable[[], float]
    metrics: Metrics
    _seen: int = 0
    _before: Mapping[str, Counters] | None = None

    async def run(self) -> None:
        """Record until cancelled."""
        while True:
            await self.record()
            await asyncio.sleep(SLOT_S - self.clock() % SLOT_S)

    async def record(self) -> None:
        """Read the counters once, and add them."""
        now = self.clock()
        self.history.note_changes(now, self._new_changes())
        waits = [each.name for each in self.report().services if each.wait_for_server_s]
        try:
            counters = counters_in(await self.socket.ask(SHOW_SERVICES))
            held = parse_sessions(await self.socket.ask(f"show stat -1 4 {WAIT_SERVER_ID}")) if waits else {}
        except ProxyError:
            return
        report = self.report()
        wanted = {each.service: len(each.servers) for each in report.decided.backends}
        servers = {service: (serving, wanted.get(service, 0)) for service, serving in report.serving.items()}
        self.history.add(now, counters, servers)
        before, self._before = counters if self._before is None else self._before, counters
        known = servers.keys() & counters.keys()
        self.metrics.traffic_read(
            retries={name: slot_between(before.get(name), counters[name], 0, 0).retries for name in known},
            waiting={
                name: held.get((name, WAIT_SERVER), 0) if not servers.get(name, (0, 0))[0] else 0 for name in waits
            },
        )

    def _new_changes(self) -> Iterator[tuple[str, str]]:
        count = self.events.count
        new = self.events.newest(count - self._seen)
        self._seen = count
        return ((event["event"], str(event.get("trace", ""))) for event in new if event["event"] in CHANGES)
