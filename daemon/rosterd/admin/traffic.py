"""Each service's traffic during the last hour, sampled from HAProxy every ten seconds."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from rosterd.api import schema
from rosterd.errors import ProxyError
from rosterd.model.running import WAIT_SERVER, WAIT_SERVER_ID, was_reset
from rosterd.proxy.runtime_api.stats import SHOW_SERVICES, ServiceCounters, parse_sessions, service_counters_in
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.report import Report
from rosterd.telemetry.events import EventBuffer
from rosterd.telemetry.metrics import Metrics

# The traffic of each service during the last hour, in slots of ten seconds, with the changes that were made meanwhile.
#
# Pure, and bounded in slots, services and changes. Times are monotonic seconds, so a clock that is set moves nothing.

SLOT_S = 10
"""Length of a slot, in seconds."""

SLOTS = 360
"""Number of slots: one hour."""

MAX_SERVICES = 50
"""Maximum number of services with a history; without a limit, settings with a thousand services would cost 100 MB."""

MAX_CHANGES = 200


@dataclass(frozen=True, slots=True)
class Slot:
    """What one service did in one slot.

    Requests, answers with 4xx and 5xx, and retries are counts of the slot. `mean_ms` is the mean time to the first byte
    of an answer, None if there was none. `up` of `wanted` servers took requests at its end.
    """

    requests: int
    client_errors: int
    server_errors: int
    retries: int
    mean_ms: int | None
    up: int
    wanted: int


@dataclass(frozen=True, slots=True)
class ChangeMark:
    """A change of the configuration or of servers: its slot, counted from the oldest, its event and its trace."""

    slot: int
    event: str
    trace: str


class TrafficHistory:
    """The slots of the last hour. The recorder is the owner."""

    def __init__(self) -> None:
        """Start without any."""
        self._slots: deque[tuple[int, Mapping[str, Slot]]] = deque(maxlen=SLOTS)
        self._changes: deque[ChangeMark] = deque(maxlen=MAX_CHANGES)
        self._before: tuple[int, Mapping[str, ServiceCounters]] | None = None

    def add(self, now: float, counters: Mapping[str, ServiceCounters], servers: Mapping[str, tuple[int, int]]) -> None:
        """Add a slot: the counters at its end, and how many servers of each service are up and wanted.

        The first counters, and those after a pause, only begin the next slot.
        """
        number = int(now // SLOT_S)
        before, self._before = self._before, (number, counters)
        if before is None or number != before[0] + 1:
            return
        known = [name for name in servers if name in counters][:MAX_SERVICES]
        self._slots.append(
            (number, {name: slot_between(before[1].get(name), counters[name], *servers[name]) for name in known})
        )

    def note_changes(self, now: float, changes: Iterable[tuple[str, str]]) -> None:
        """Note the events of changes, each with its trace."""
        self._changes.extend(ChangeMark(int(now // SLOT_S), event, trace) for event, trace in changes)

    @property
    def services(self) -> tuple[str, ...]:
        """The services of the newest slot."""
        return tuple(self._slots[-1][1]) if self._slots else ()

    def slots(self, service: str, now: float) -> tuple[Slot | None, ...]:
        """Return the slots of the last hour, oldest first; None where nothing is known."""
        first = _first(now)
        found: list[Slot | None] = [None] * SLOTS
        for number, slots in self._slots:
            if first <= number < first + SLOTS:
                found[number - first] = slots.get(service)
        return tuple(found)

    def changes(self, now: float) -> tuple[ChangeMark, ...]:
        """Return the changes of the last hour, oldest first."""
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


# Reads each service's counters from HAProxy every ten seconds, for the traffic history.
#
# One small answer of HAProxy, whatever the number of servers, on a connection of its own. A HAProxy that does not
# answer
# leaves a gap.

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
    _before: Mapping[str, ServiceCounters] | None = None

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
            counters = service_counters_in(await self.socket.ask(SHOW_SERVICES))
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


def traffic_answer(history: TrafficHistory, now: float) -> schema.TrafficHistory:
    """Return the last hour."""
    return {
        "slot_s": SLOT_S,
        "services": [_service(history, service, now) for service in history.services],
        "changes": [
            {"slot": change.slot, "event": change.event, "trace": change.trace} for change in history.changes(now)
        ],
    }


def _service(history: TrafficHistory, service: str, now: float) -> schema.ServiceTraffic:
    slots = history.slots(service, now)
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
