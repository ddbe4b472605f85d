"""The traffic of each service during the last hour, in slots of ten seconds, with the changes that were made meanwhile.

Pure, and bounded in slots, services and changes. Times are monotonic seconds, so a clock that is set moves nothing.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from rosterd.model.counting import was_reset
from rosterd.proxy.runtime_api.service_counters import Counters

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
        self._before: tuple[int, Mapping[str, Counters]] | None = None

    def add(self, now: float, counters: Mapping[str, Counters], servers: Mapping[str, tuple[int, int]]) -> None:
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


def slot_between(before: Counters | None, after: Counters, up: int, wanted: int) -> Slot:
    """Return what a service did between two readings, also across a reload."""
    if before is None or was_reset(before.requests, after.requests):
        before = Counters(0, 0, 0, 0, 0)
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
