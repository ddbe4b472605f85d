"""Zones are ordered by round-trip times. Zones with similar times have the same priority."""

from collections.abc import Mapping

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.weights.zones import MAX_NODES, Distances, Priorities, distances_after, nodes_to_ask
from testbed.members import record, table_of

MS = 0.001


def after(last: Distances, times_ms: Mapping[str, float | None]) -> Distances:
    """Return the distances when the only node of each zone has this time."""
    nodes = {zone: [f"{zone}-node"] for zone in times_ms}
    known = {f"{zone}-node": time * MS for zone, time in times_ms.items() if time is not None}
    return distances_after(last, nodes, known)


@pytest.mark.parametrize(
    ("times_ms", "expected"),
    [
        ({}, ()),
        ({"a": None, "b": None}, (("a", "b"),)),
        ({"a": 0.3, "b": 9.0, "c": 2.0}, (("a", "c", "b"),)),
        ({"a": 90.0, "b": 8.0, "c": 25.0}, (("b",), ("c",), ("a",))),
        ({"a": 90.0, "b": 110.0, "c": 25.0}, (("c",), ("a", "b"))),
        ({"a": 90.0, "b": None, "c": 25.0}, (("c",), ("a", "b"))),
        ({"a": 2.0, "b": None}, (("a", "b"),)),
    ],
)
def test_clearly_nearer_zones_have_a_higher_priority(
    times_ms: Mapping[str, float | None], expected: Priorities
) -> None:
    """A zone without a known time has the priority of the farthest."""
    assert after(Distances(), times_ms).priorities == expected


@given(noise=st.lists(st.tuples(st.floats(0.85, 1.15), st.floats(0.85, 1.15)), max_size=10), far=st.floats(20, 300))
def test_noise_changes_no_priority(noise: list[tuple[float, float]], far: float) -> None:
    """This also holds for two zones with times near the limit from which on they differ."""
    first = last = after(Distances(), {"a": 20.0, "b": far})
    for a, b in noise:
        last = after(last, {"a": 20.0 * a, "b": far * b})
    assert last == first


def test_lasting_change_of_a_round_trip_time_changes_the_priority() -> None:
    """A route may change permanently."""
    last = after(Distances(), {"a": 20.0, "b": 60.0})
    assert after(last, {"a": 120.0, "b": 60.0}).priorities == (("b",), ("a",))


def test_last_round_trip_time_is_kept_while_the_agent_knows_none() -> None:
    last = after(Distances(), {"a": 60.0, "b": 20.0})
    assert after(last, {"a": None, "b": None}) == last


def test_one_distant_node_does_not_change_the_distance_of_its_zone() -> None:
    times = {"a1": 20 * MS, "a2": 21 * MS, "a3": 300 * MS, "b1": 90 * MS}
    found = distances_after(Distances(), {"a": ["a1", "a2", "a3", "a4"], "b": ["b1"]}, times)
    assert found.round_trips == {"a": 21 * MS, "b": 90 * MS}


def test_round_trip_times_of_some_alive_nodes_in_each_other_zone_are_requested() -> None:
    zones = {"eu-1": "own", "eu-2": "far", "us-1": "few"}
    members = [record(f"{name}-{number}", zone=zone) for zone, name in zones.items() for number in range(20)]
    table = table_of(*members, record("none"), record("gone", zone="us-2", status="failed"))
    found = nodes_to_ask(table.entries.values(), "zone", "eu-1")
    assert {zone: len(names) for zone, names in found.items()} == {"eu-2": MAX_NODES, "us-1": MAX_NODES, "us-2": 0}
