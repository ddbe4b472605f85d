"""Each service's traffic during the last hour, sampled from HAProxy every ten seconds.

A sample is one small response, whatever the number of servers. Times are monotonic, so setting the clock moves nothing.
The same samples tell which services are degraded (`error_watch`).
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import NamedTuple

from rosterd.api import schema
from rosterd.api.wording import SPARKLINE_S
from rosterd.errors import ProxyError
from rosterd.model.counters import Sample
from rosterd.model.running import WAIT_SERVER_ID, was_reset
from rosterd.proxy.runtime_api.stats import SHOW_SERVICES, ServiceCounters, service_counters_in
from rosterd.proxy.runtime_api.worker import SHOW_INFO, parse_info
from rosterd.proxy.socket import HAProxySocket
from rosterd.report import Report
from rosterd.steering.error_watch import ErrorWatch
from rosterd.telemetry.events import EventBuffer
from rosterd.telemetry.metrics import Metrics

SLOT_S = 10
SLOTS = 360

MAX_SERVICES = 50
"""Further services keep only the slots of their sparkline: an hour of a thousand services would cost 100 MB."""

MAX_CHANGES = 200


@dataclass(frozen=True, slots=True)
class Slot:
    """One service's counts in one slot. `mean_ms` is None without requests; `up` and `wanted` are as of its end."""

    requests: int
    client_errors: int
    server_errors: int
    retries: int
    mean_ms: int | None
    up: int
    wanted: int


@dataclass(frozen=True, slots=True)
class ChangeMark:
    """A change of servers or configuration; `slot` counts from the oldest."""

    slot: int
    event: str
    trace: str


class TrafficHistory:
    def __init__(self) -> None:
        self._slots: deque[tuple[int, Mapping[str, Slot]]] = deque(maxlen=SLOTS)
        self._changes: deque[ChangeMark] = deque(maxlen=MAX_CHANGES)
        self._before: tuple[int, Mapping[str, ServiceCounters]] | None = None

    def add(
        self,
        now: float,
        counters: Mapping[str, ServiceCounters],
        servers: Mapping[str, tuple[int, int]],
        *,
        is_reset: bool = False,
    ) -> None:
        """Add a slot from the counters at its end and each service's (up, wanted) servers.

        The first sample, and the first after a gap, only starts the next slot. `is_reset` says that a new worker
        has begun to count from zero.
        """
        number = int(now // SLOT_S)
        before = self._before
        self._before = (number, counters)
        if before is None or number != before[0] + 1:
            return
        known = [name for name in servers if name in counters]
        last = {} if is_reset else before[1]
        self._slots.append(
            (number, {name: slot_between(last.get(name), counters[name], *servers[name]) for name in known})
        )
        if len(self._slots) > (recent := SPARKLINE_S // SLOT_S):
            old, slots = self._slots[-recent - 1]
            self._slots[-recent - 1] = old, dict(islice(slots.items(), MAX_SERVICES))

    def note_changes(self, now: float, changes: Iterable[tuple[str, str]]) -> None:
        """`changes` are pairs of event name and trace."""
        self._changes.extend(ChangeMark(int(now // SLOT_S), event, trace) for event, trace in changes)

    @property
    def services(self) -> tuple[str, ...]:
        """The services that have a full history."""
        return tuple(islice(self._slots[-1][1], MAX_SERVICES)) if self._slots else ()

    def window(self, now: float) -> Sequence[Mapping[str, Slot]]:
        """Return the slots of the last hour by service, oldest first; a gap is empty."""
        first = _first(now)
        known = dict(self._slots)
        return [known.get(number, {}) for number in range(first, first + SLOTS)]

    def changes(self, now: float) -> tuple[ChangeMark, ...]:
        first = _first(now)
        return tuple(
            ChangeMark(each.slot - first, each.event, each.trace) for each in self._changes if each.slot >= first
        )


def _first(now: float) -> int:
    """Return the number of the oldest slot; the counters of a slot are read at its end, when the next one begins."""
    return int(now // SLOT_S) - SLOTS + 1


def slot_between(before: ServiceCounters | None, after: ServiceCounters, up: int, wanted: int) -> Slot:
    """Return what a service did between two readings, also across a reload."""
    if before is None or was_reset(before.requests, after.requests):
        before = ServiceCounters(0, 0, 0, 0, 0)
    requests = max(0, after.requests - before.requests)
    return Slot(
        requests=requests,
        client_errors=max(0, after.client_errors - before.client_errors),
        server_errors=max(0, after.server_errors - before.server_errors),
        retries=max(0, after.retries - before.retries),
        mean_ms=after.mean_ms if requests else None,
        up=up,
        wanted=wanted,
    )


CHANGES = frozenset({"servers.changed", "proxy.reloaded", "proxy.restarted", "config.candidate_loaded"})
"""Events that may change the traffic."""


SAMPLE_WITHIN_S = 5.0

_SHOW_COUNTERS = f"{SHOW_INFO};{SHOW_SERVICES};show stat -1 4 {WAIT_SERVER_ID}"
"""One line, so that the same worker responds to all three."""


class _Counters(NamedTuple):
    """A worker's counters by service: of its backend, and of the backup server behind which requests wait."""

    pid: int
    services: Mapping[str, ServiceCounters]
    waits: Mapping[str, ServiceCounters]


@dataclass(slots=True, kw_only=True)
class TrafficRecorder:
    """Samples HAProxy at the end of each slot. While HAProxy is unreachable, the history has a gap."""

    history: TrafficHistory
    error_watch: ErrorWatch
    events: EventBuffer
    report: Callable[[], Report]
    socket: HAProxySocket
    clock: Callable[[], float]
    metrics: Metrics
    _seen: int = 0
    _before: _Counters | None = None

    async def run(self) -> None:
        while True:
            await self.record()
            await asyncio.sleep(SLOT_S - self.clock() % SLOT_S)

    async def record(self) -> None:
        now = self.clock()
        self.history.note_changes(now, self._new_changes())
        try:
            counters = _counters_in(await self.socket.ask(_SHOW_COUNTERS))
        except ProxyError:
            self.error_watch.note(self.report().services, {}, (), now)
            return
        report = self.report()
        before = self._before or counters
        self._before = counters
        is_reset = counters.pid != before.pid and not report.keeps_counters
        if counters.pid != before.pid:  # the backup server's counters are never kept
            before = _Counters(before.pid, {} if is_reset else before.services, {})
        wanted = {each.service: len(each.servers) for each in report.decided.backends}
        servers = {service: (serving, wanted.get(service, 0)) for service, serving in report.serving.items()}
        down = {service for service, (serving, _) in servers.items() if not serving}
        self.history.add(now, counters.services, servers, is_reset=is_reset)
        slots = _increases(before.services, counters.services)
        waited = _increases(before.waits, counters.waits)
        samples = {name: _sample(slot, waited.get(name, _QUIET)) for name, slot in slots.items()}
        self.error_watch.note(report.services, samples, {*down, *report.in_maintenance, *report.rollbacks}, now)
        self.metrics.traffic_read(
            retries={name: slots.get(name, _QUIET).retries for name in servers.keys() & counters.services.keys()},
            waiting={name: each.active if name in down else 0 for name, each in counters.waits.items()},
        )

    def _new_changes(self) -> Iterator[tuple[str, str]]:
        count = self.events.count
        new = self.events.newest(count - self._seen)
        self._seen = count
        return ((event["event"], str(event.get("trace", ""))) for event in new if event["event"] in CHANGES)


def _counters_in(response: str) -> _Counters:
    info, _, tables = response.partition("\n\n")
    services, blank, waits = tables.partition("\n\n")
    return _Counters(parse_info(info).pid, service_counters_in(services + blank), service_counters_in(waits))


_QUIET = Slot(0, 0, 0, 0, None, 0, 0)


def _increases(before: Mapping[str, ServiceCounters], after: Mapping[str, ServiceCounters]) -> Mapping[str, Slot]:
    """Return what the services did whose counters have changed."""
    return {
        name: slot_between(before.get(name), each, 0, 0) for name, each in after.items() if each != before.get(name)
    }


def _sample(backend: Slot, waited: Slot) -> Sample:
    """Count each request once: one that waits passes a backend again, and there it meets a server."""
    requests = backend.requests - waited.requests
    errors = backend.server_errors - waited.server_errors
    return Sample(max(0, requests), max(0, errors), max(0, backend.client_errors - waited.client_errors))


def traffic_answer(history: TrafficHistory, now: float) -> schema.TrafficHistory:
    window = history.window(now)
    return {
        "slot_s": SLOT_S,
        "services": [series_of(name, [each.get(name) for each in window]) for name in history.services],
        "changes": [
            {"slot": change.slot, "event": change.event, "trace": change.trace} for change in history.changes(now)
        ],
    }


def series_of(service: str, slots: Sequence[Slot | None]) -> schema.ServiceTraffic:
    return {
        "name": service,
        "requests": [slot.requests if slot else None for slot in slots],
        "client_errors": [slot.client_errors if slot else None for slot in slots],
        "server_errors": [slot.server_errors if slot else None for slot in slots],
        "retries": [slot.retries if slot else None for slot in slots],
        "mean_ms": [slot.mean_ms if slot else None for slot in slots],
        "up": [slot.up if slot else None for slot in slots],
        "wanted": [slot.wanted if slot else None for slot in slots],
    }
