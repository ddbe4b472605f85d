"""What the test of the idioms counts as a difference."""

import pytest

from tests.idioms.differences import Record, differences


def run_of(*machines, **counts):
    counts = {name.replace("_", " "): count for name, count in counts.items()}
    return {f"step {n}": Record({"new clients": set(each.split())}, counts) for n, each in enumerate(machines, 1)}


def test_difference_of_sets_has_a_line_where_it_begins_or_changes():
    found = differences(run_of("a", "a", "a", "a", "a", "a"), run_of("a", "b", "b", "a", "b", "a b"))
    assert list(found) == ["step 2: new clients: -a +b", "step 5: new clients: -a +b", "step 6: new clients: +b"]


@pytest.mark.parametrize(
    ("name", "before", "after", "differs"),
    [
        ("reloads", 0, 0, False),
        ("reloads", 0, 1, True),
        ("reloads", 1, 2, True),
        ("reloads", 2, 1, False),
        ("failed_requests", 1, 3, False),
        ("failed_requests", 20, 30, False),
        ("failed_requests", 4, 57, True),
    ],
)
def test_count_differs_once_it_has_doubled(name, before, after, differs):
    assert bool(differences(run_of("a", **{name: before}), run_of("a", **{name: after}))) is differs
