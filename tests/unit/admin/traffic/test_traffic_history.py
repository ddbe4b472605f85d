"""The traffic of the last hour: periods, changes, charts and the answer for programs."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from rosterd.admin.charts import HEIGHT, ROWS, charts, span_of
from rosterd.admin.traffic import MAX_SERVICES, SLOT_S, SLOTS, Slot, TrafficHistory, traffic_answer
from rosterd.proxy.runtime_api.stats import ServiceCounters
from tests.support.traffic import busy_hour

AT = 50_000.0
FIRST = ServiceCounters(requests=1000, client_errors=10, server_errors=5, retries=2, mean_ms=12)
SECOND = ServiceCounters(requests=1100, client_errors=11, server_errors=5, retries=4, mean_ms=15)


def history(*readings: tuple[int, ServiceCounters]) -> TrafficHistory:
    """Return the history of a service whose counters were read in these periods."""
    found = TrafficHistory()
    for slot, counters in readings:
        found.add(AT + slot * SLOT_S, {"nodes": counters}, {"nodes": (2, 3)})
    return found


def test_period_has_the_increase_of_the_counters() -> None:
    """The first reading only starts the next period."""
    assert not any(history((0, FIRST)).slots("nodes", AT))
    slots = history((0, FIRST), (1, SECOND)).slots("nodes", AT + SLOT_S)
    assert len(slots) == SLOTS
    assert slots[-1] == Slot(100, 1, 0, 2, 15, 2, 3)
    assert slots[:-1] == (None,) * (SLOTS - 1)


def test_counters_of_a_new_worker_start_from_zero() -> None:
    """The period of a reload is not lost."""
    after = replace(FIRST, requests=40, client_errors=1, server_errors=0, retries=0)
    assert history((0, FIRST), (1, after)).slots("nodes", AT + SLOT_S)[-1] == Slot(40, 1, 0, 0, 12, 2, 3)


def test_counters_slightly_lower_after_a_reload_cause_no_spike() -> None:
    """With `proxy.keep_counters`, HAProxy keeps the counters but loses the last requests.

    They are not those of a new worker.
    """
    after = replace(FIRST, requests=FIRST.requests - 3)
    assert history((0, FIRST), (1, after)).slots("nodes", AT + SLOT_S)[-1] == Slot(0, 0, 0, 0, None, 2, 3)


def test_missing_readings_leave_a_gap_and_cause_no_spike() -> None:
    """HAProxy did not answer for a while. The requests of that time belong to no period."""
    slots = history((0, FIRST), (3, SECOND), (4, SECOND)).slots("nodes", AT + 4 * SLOT_S)
    assert slots[-5:] == (None, None, None, None, Slot(0, 0, 0, 0, None, 2, 3))


def test_history_is_limited_in_services_and_time() -> None:
    """Entries are removed after an hour."""
    found = TrafficHistory()
    names = [f"service-{number}" for number in range(MAX_SERVICES + 5)]
    for slot in range(2):
        found.add(AT + slot * SLOT_S, dict.fromkeys(names, FIRST), dict.fromkeys(names, (1, 1)))
    assert len(found.services) == MAX_SERVICES
    found.note_changes(AT, [("servers.changed", "ab12.1")])
    assert [change.slot for change in found.changes(AT)] == [SLOTS - 1]
    assert not any(found.slots(names[0], AT + (SLOTS + 2) * SLOT_S))
    assert found.changes(AT + (SLOTS + 2) * SLOT_S) == ()


def test_charts_show_an_outage_and_the_change_before_it() -> None:
    """Errors, missing servers and the mark of the change have the same position on the time axis."""
    (charted,) = charts(busy_hour(AT, "nodes"), AT)
    requests, times, servers = charted.charts
    assert requests.title == "Requests"
    assert re.fullmatch(r"5\d\.\d/s, peak 5\d\.\d/s, \d+ with 5xx", requests.caption)
    assert times.caption == "12 ms, peak 900 ms"
    assert servers.caption == "3 of 3, fewest 0"
    errors = requests.layers[-1]
    assert errors.kind == "server-errors"
    begin = SLOTS - 90
    assert errors.path.startswith(f"M0 {HEIGHT}V{HEIGHT}h{begin}V")
    assert [place for place, _ in charted.marks] == [begin - 6, begin + 12]
    assert charted.marks[0][1] == f"servers.changed ab12.{begin - 6}"


def test_each_chart_has_a_table_of_its_figures() -> None:
    """A row stands for five minutes, and the newest row comes first."""
    (charted,) = charts(busy_hour(AT, "nodes"), AT)
    assert len(charted.rows) == ROWS
    assert [row.since for row in charted.rows[:2]] == ["5 min ago", "10 min ago"]
    assert {row.cells[5] for row in charted.rows} == {"3 of 3", "0 of 3"}
    assert sum(int(row.cells[6]) for row in charted.rows) == 2


def test_service_without_traffic_has_an_empty_chart() -> None:
    """The division by the highest value must not fail."""
    quiet = replace(FIRST, requests=0)
    (charted,) = charts(history((0, quiet), (1, quiet)), AT + SLOT_S)
    assert [chart.title for chart in charted.charts] == ["Requests", "Servers up"]
    assert {layer.path for layer in charted.charts[0].layers} == {""}


@pytest.mark.parametrize(("age", "span"), [(2, 60), (60, 60), (61, 120), (200, 360), (5_000, 60)])
def test_charts_after_a_recent_start_show_less_than_an_hour(age: int, span: int) -> None:
    """Otherwise four minutes would be a few pixels wide. All charts have the same axis."""
    found = charts(history((0, FIRST), (1, SECOND), (age, SECOND)), AT + age * SLOT_S)
    assert span_of(found) == span
    assert span_of(()) == 60


def test_path_stays_within_its_chart() -> None:
    """All heights are between the top and the baseline, and the line ends at the right edge."""
    for chart in charts(busy_hour(AT, "nodes"), AT)[0].charts:
        for path in filter(None, (layer.path for layer in chart.layers)):
            assert all(0 <= int(height) <= HEIGHT for height in re.findall(r"V(-?\d+)", path))
            assert sum(int(steps) for steps in re.findall(r"h(\d+)", path)) == SLOTS


@pytest.mark.parametrize("services", [(), ("nodes",), ("nodes", "shop")])
def test_answer_has_a_list_for_each_figure(services: tuple[str, ...]) -> None:
    """The lists have one item for each period."""
    found = busy_hour(AT, *services) if services else TrafficHistory()
    answer = traffic_answer(found, AT)
    assert [service["name"] for service in answer["services"]] == list(services)
    assert all(len(service["requests"]) == len(service["up"]) == SLOTS for service in answer["services"])
