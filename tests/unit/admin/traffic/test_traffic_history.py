"""The traffic of the last hour: periods, changes, charts and the answer for programs."""

import re
from dataclasses import replace

import pytest

from rosterd.admin.charts import HEIGHT, SPARK_SLOTS, charts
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


def slots_of(found: TrafficHistory, service: str, now: float) -> tuple[Slot | None, ...]:
    return tuple(each.get(service) for each in found.window(now))


def test_period_has_the_increase_of_the_counters() -> None:
    """The first reading only starts the next period."""
    assert not any(slots_of(history((0, FIRST)), "nodes", AT))
    slots = slots_of(history((0, FIRST), (1, SECOND)), "nodes", AT + SLOT_S)
    assert len(slots) == SLOTS
    assert slots[-1] == Slot(100, 1, 0, 2, 15, 2, 3)
    assert slots[:-1] == (None,) * (SLOTS - 1)


def test_counters_of_a_new_worker_start_from_zero() -> None:
    """The period of a reload is not lost."""
    after = replace(FIRST, requests=40, client_errors=1, server_errors=0, retries=0)
    assert slots_of(history((0, FIRST), (1, after)), "nodes", AT + SLOT_S)[-1] == Slot(40, 1, 0, 0, 12, 2, 3)


def test_counters_slightly_lower_after_a_reload_cause_no_spike() -> None:
    """With `proxy.keep_counters`, HAProxy keeps the counters but loses the last requests.

    They are not those of a new worker.
    """
    after = replace(FIRST, requests=FIRST.requests - 3)
    assert slots_of(history((0, FIRST), (1, after)), "nodes", AT + SLOT_S)[-1] == Slot(0, 0, 0, 0, None, 2, 3)


def test_missing_readings_leave_a_gap_and_cause_no_spike() -> None:
    """HAProxy did not answer for a while. The requests of that time belong to no period."""
    slots = slots_of(history((0, FIRST), (3, SECOND), (4, SECOND)), "nodes", AT + 4 * SLOT_S)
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
    assert not any(slots_of(found, names[0], AT + (SLOTS + 2) * SLOT_S))
    assert found.changes(AT + (SLOTS + 2) * SLOT_S) == ()


def test_services_beyond_the_limit_keep_the_slots_of_their_sparkline() -> None:
    names = [f"service-{number}" for number in range(MAX_SERVICES + 1)]
    found = busy_hour(AT, *names)
    assert [sum(map(bool, slots_of(found, name, AT))) for name in names[-2:]] == [SLOTS, SPARK_SLOTS]
    assert charts(found, AT).summary(names[-1], is_tcp=False) == charts(found, AT).summary(names[0], is_tcp=False)


def test_charts_show_an_outage_and_the_change_before_it() -> None:
    """Errors and the mark of the change share the time axis, and each y axis ends at a round number."""
    charted = charts(busy_hour(AT, "nodes"), AT)
    requests, times, servers = charted.of("nodes")
    assert [chart.ticks for chart in (requests, times, servers)] == [
        ("60", "30", "0"),
        ("1,000", "500", "0"),
        ("4", "2", "0"),
    ]
    begin = SLOTS - 90
    assert requests.layers["server-errors"].startswith(f"M0 {HEIGHT}V{HEIGHT}h{begin}V")
    assert servers.layers["up"].startswith(f"M0 {HEIGHT}V{HEIGHT // 4}h{begin}V{HEIGHT}h12")
    assert charted.changes == [begin - 6, begin + 12]


def test_each_chart_has_a_table_of_its_figures() -> None:
    """A row stands for five minutes, and the newest row comes first."""
    rows = list(charts(busy_hour(AT, "nodes"), AT).rows("nodes"))
    assert [rows[0][0], rows[-1][0]] == ["0 to 5", "55 to 60"]
    assert {row[6] for row in rows} == {"3", "0"}
    assert sum(int(row[7]) for row in rows) == 2


def test_service_without_traffic_has_an_empty_chart() -> None:
    quiet = replace(FIRST, requests=0)
    requests, _servers = charts(history((0, quiet), (1, quiet)), AT + SLOT_S).of("nodes")
    assert requests.layers == {}


@pytest.mark.parametrize(("age", "span"), [(2, 60), (60, 60), (61, 120), (200, 360), (5_000, 60)])
def test_charts_after_a_recent_start_show_less_than_an_hour(age: int, span: int) -> None:
    """Otherwise four minutes would be a few pixels wide. All charts have the same axis."""
    found = charts(history((0, FIRST), (1, SECOND), (age, SECOND)), AT + age * SLOT_S)
    assert len(found.slots) == span


def test_path_stays_within_its_chart() -> None:
    """All heights are between the top and the baseline, and the line ends at the right edge."""
    for chart in charts(busy_hour(AT, "nodes"), AT).of("nodes"):
        for path in chart.layers.values():
            assert all(0 <= int(height) <= HEIGHT for height in re.findall(r"V(-?\d+)", path))
            assert sum(int(steps) for steps in re.findall(r"h(\d+)", path)) == SLOTS


@pytest.mark.parametrize("services", [(), ("nodes",), ("nodes", "shop")])
def test_answer_has_a_list_for_each_figure(services: tuple[str, ...]) -> None:
    """The lists have one item for each period."""
    found = busy_hour(AT, *services) if services else TrafficHistory()
    answer = traffic_answer(found, AT)
    assert [service["name"] for service in answer["services"]] == list(services)
    assert all(len(service["requests"]) == len(service["up"]) == SLOTS for service in answer["services"])
