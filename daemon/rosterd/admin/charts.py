"""The traffic history as SVG paths with axis labels, and as a table for screen readers. Pure.

A path is one unit wide per slot, and has one step for each run of equal values, so a quiet hour is a short text.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count, groupby

from rosterd.admin.traffic import SLOT_S, SLOTS, Slot, TrafficHistory, series_of
from rosterd.api.wording import SPARKLINE_S, Mood, recent_figures

HEIGHT = 60

SPANS = (60, 120, 180, SLOTS)
"""Charts show the shortest of these numbers of slots that covers the history: 10 minutes to an hour."""

ROW_SLOTS = 30
"""Slots in a row of the table."""

SPARK_SLOTS = SPARKLINE_S // SLOT_S

Values = Sequence[float | None]


@dataclass(frozen=True, slots=True)
class Chart:
    """`layers` are paths by CSS class, the lowest first. `ticks` label the top, middle and bottom of the y axis."""

    title: str
    caption: str
    ticks: tuple[str, ...]
    layers: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Charts:
    """A snapshot of the history from which a thread can draw. All charts share the time axis and the change marks."""

    slots: Sequence[Mapping[str, Slot]] = ()
    changes: Sequence[int] = ()

    @property
    def minutes(self) -> int:
        return len(self.slots) * SLOT_S // 60

    @property
    def marks(self) -> str:
        return "".join(f"M{slot} 0v{HEIGHT}" for slot in sorted(set(self.changes)))

    def summary(self, service: str, *, is_tcp: bool) -> tuple[str, Mood, str, str]:
        """Return the figures of a service's row, and the path of its sparkline."""
        series = series_of(service, [each.get(service) for each in self.slots[-SPARK_SLOTS:]])
        requests = series["requests"]
        return *recent_figures(series, SLOT_S, is_tcp=is_tcp), _area(requests, _peak(requests))

    def of(self, service: str) -> Iterator[Chart]:
        slots = [each.get(service) for each in self.slots]
        if not any(slots):
            return
        series = series_of(service, slots)
        rates, failed = (
            [(value or 0) / SLOT_S for value in each] for each in (series["requests"], series["server_errors"])
        )
        refused = [(s.client_errors + s.server_errors) / SLOT_S if s and s.client_errors else None for s in slots]
        layers: dict[str, Values] = {"requests": rates, "client-errors": refused, "server-errors": failed}
        yield _chart("Requests/s", f"{SLOT_S} s averages", layers)
        if any(series["mean_ms"]):
            yield _chart("Latency, ms", "mean of 1,024 requests", {"time": series["mean_ms"]})
        yield _chart("Servers", f"every {SLOT_S} s", {"wanted": series["wanted"], "up": series["up"]})

    def rows(self, service: str) -> Iterator[tuple[str, ...]]:
        """Yield the same figures as text, five minutes a row, the newest first."""
        for end in range(len(self.slots), 0, -ROW_SLOTS):
            if part := [each[service] for each in self.slots[end - ROW_SLOTS : end] if service in each]:
                ago = (len(self.slots) - end) * SLOT_S // 60
                counts = zip(*((s.requests, s.client_errors, s.server_errors, s.retries) for s in part), strict=True)
                latency = _peak([slot.mean_ms for slot in part])
                yield (
                    f"{ago} to {ago + ROW_SLOTS * SLOT_S // 60}",
                    *(str(sum(each)) for each in counts),
                    f"{latency} ms" if latency else "-",
                    str(min(slot.up for slot in part)),
                    str(sum(end - ROW_SLOTS <= slot < end for slot in self.changes)),
                )


def charts(history: TrafficHistory, now: float) -> Charts:
    slots = history.window(now)
    known = next((SLOTS - number for number, each in enumerate(slots) if each), 0)
    first = SLOTS - next(span for span in SPANS if span >= known)
    return Charts(slots[first:], [change.slot - first for change in history.changes(now) if change.slot >= first])


def _peak(values: Values) -> float:
    return max((value or 0 for value in values), default=0)


def _chart(title: str, caption: str, layers: Mapping[str, Values]) -> Chart:
    peak = max(map(_peak, layers.values()))
    # The top of the axis is a round number whose half is a whole one.
    top = next(step * 10**power for power in count() for step in (2, 4, 6, 8, 10) if step * 10**power >= peak)
    paths = {kind: path for kind, values in layers.items() if (path := _area(values, top))}
    return Chart(title, caption, (f"{top:,}", f"{top // 2:,}", "0"), paths)


def _area(values: Values, top: float) -> str:
    """Return the path of a step area. Heights are rounded up, so that a single error is visible."""
    heights = [-int(-value * HEIGHT // top) if value else 0 for value in values]
    steps = "".join(f"V{HEIGHT - min(height, HEIGHT)}h{len(list(run))}" for height, run in groupby(heights))
    return f"M0 {HEIGHT}{steps}V{HEIGHT}Z" if any(heights) else ""
