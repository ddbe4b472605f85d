"""The traffic of the last hour as charts: paths of SVG, captions and a table with the same figures.

Pure. All charts of a service have one time axis, and the same marks for changes. A path is made of steps, one for each
run of equal values, so a quiet hour is a short text.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby

from rosterd.admin.traffic import SLOT_S, SLOTS, Slot, TrafficHistory

HEIGHT = 60
"""Height of a chart, in units of its coordinates; its width is one unit for each slot."""

MAX_CHARTED = 6
"""Maximum number of services with charts on the page."""

SPANS = (60, 120, 180, SLOTS)
"""Numbers of slots that charts show, 10 minutes to an hour: the shortest that has all that is known."""

ROWS = 12
"""Number of rows of the table: five minutes each."""


@dataclass(frozen=True, slots=True)
class Layer:
    """One path of a chart; `kind` is the name of its style."""

    kind: str
    path: str


@dataclass(frozen=True, slots=True)
class Chart:
    """One chart: what it shows, its newest and largest values in words, and its layers, the lowest first."""

    title: str
    caption: str
    layers: tuple[Layer, ...]


@dataclass(frozen=True, slots=True)
class Row:
    """Five minutes as text: requests, answers with 4xx and 5xx, retries, mean time, servers up, changes."""

    since: str
    cells: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Charts:
    """All of one service. `marks` are the places of changes on the time axis, each with its title.

    `known` is the number of slots since the first one that is known.
    """

    service: str
    known: int
    charts: tuple[Chart, ...]
    marks: tuple[tuple[int, str], ...]
    rows: tuple[Row, ...]


def charts(history: TrafficHistory, now: float) -> tuple[Charts, ...]:
    """Return the charts of the first services."""
    changes = history.changes(now)
    titles: dict[int, list[str]] = {}
    for change in changes:
        titles.setdefault(change.slot, []).append(f"{change.event} {change.trace}".rstrip())
    marks = tuple((slot, ", ".join(names)) for slot, names in titles.items())
    return tuple(
        Charts(
            service,
            _known(slots),
            tuple(_charts(slots)),
            marks,
            tuple(_rows(slots, [change.slot for change in changes])),
        )
        for service in history.services[:MAX_CHARTED]
        if any(slots := history.slots(service, now))
    )


def span_of(charted: Iterable[Charts]) -> int:
    """Return how many slots the charts show, the same for all."""
    known = max((each.known for each in charted), default=0)
    return next(span for span in SPANS if span >= known)


def _known(slots: Sequence[Slot | None]) -> int:
    return len(slots) - next(number for number, slot in enumerate(slots) if slot)


def _charts(slots: Sequence[Slot | None]) -> Iterator[Chart]:
    yield _requests(slots)
    if any(slot and slot.mean_ms for slot in slots):
        yield _times(slots)
    yield _servers(slots)


def _requests(slots: Sequence[Slot | None]) -> Chart:
    def layer(kind: str, number: Callable[[Slot], int]) -> Layer:
        return Layer(kind, _area([number(slot) if slot else None for slot in slots], most))

    most = max(slot.requests for slot in slots if slot)
    failed = sum(slot.server_errors for slot in slots if slot)
    caption = f"{_rate(_newest(slots).requests)}, peak {_rate(most)}"
    return Chart(
        "Requests",
        f"{caption}, {failed} with 5xx" if failed else caption,
        (
            layer("requests", lambda slot: slot.requests),
            layer("client-errors", lambda slot: slot.client_errors + slot.server_errors),
            layer("server-errors", lambda slot: slot.server_errors),
        ),
    )


def _times(slots: Sequence[Slot | None]) -> Chart:
    values = [slot.mean_ms if slot else None for slot in slots]
    known = [value for value in values if value is not None]
    caption = f"{known[-1]} ms, peak {max(known)} ms"
    return Chart("Mean response time", caption, (Layer("time", _area(values, max(known))),))


def _servers(slots: Sequence[Slot | None]) -> Chart:
    newest = _newest(slots)
    most = max(max(slot.up, slot.wanted) for slot in slots if slot)
    fewest = min(slot.up for slot in slots if slot)
    return Chart(
        "Servers up",
        f"{newest.up} of {newest.wanted}, fewest {fewest}",
        (
            Layer("wanted", _area([slot.wanted if slot else None for slot in slots], most)),
            Layer("up", _area([slot.up if slot else None for slot in slots], most)),
        ),
    )


def _newest(slots: Sequence[Slot | None]) -> Slot:
    return next(slot for slot in reversed(slots) if slot)


def _rate(requests: int) -> str:
    return f"{requests / SLOT_S:.3g}/s"


def _area(values: Sequence[int | None], most: int) -> str:
    """Return the path of an area of steps above the baseline; a value that is not known leaves a gap."""
    heights = [round((value or 0) / most * HEIGHT) if most else 0 for value in values]
    if not any(heights):
        return ""
    steps = "".join(f"V{HEIGHT - height}h{len(list(run))}" for height, run in groupby(heights))
    return f"M0 {HEIGHT}{steps}V{HEIGHT}Z"


def _rows(slots: Sequence[Slot | None], changes: Sequence[int]) -> Iterator[Row]:
    """Yield the rows of the table, the newest first."""
    length = SLOTS // ROWS
    for end in range(SLOTS, 0, -length):
        part = [slot for slot in slots[end - length : end] if slot]
        if not part:
            continue
        times = [slot.mean_ms for slot in part if slot.mean_ms is not None]
        minutes = (SLOTS - end + length) * SLOT_S // 60
        counts = (
            sum(slot.requests for slot in part),
            sum(slot.client_errors for slot in part),
            sum(slot.server_errors for slot in part),
            sum(slot.retries for slot in part),
        )
        yield Row(
            f"{minutes} min ago",
            (
                *map(str, counts),
                f"{max(times)} ms" if times else "-",
                f"{min(slot.up for slot in part)} of {part[-1].wanted}",
                str(sum(end - length <= slot < end for slot in changes)),
            ),
        )
