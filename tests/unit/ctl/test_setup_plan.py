"""What `rosterctl setup` does on each host."""

import pytest

from rosterd_ctl.cluster.plan import Member, questions, steps_for
from rosterd_ctl.errors import Refused

PLAIN = Member(has_balancer=False, address="10.0.0.2", key=b"key")
BALANCING = Member(has_balancer=True, address="10.0.0.1", key=b"key")


@pytest.mark.parametrize(
    ("found", "balancers", "expected"),
    [
        ({"": None}, [], [("", "FOUND", True)]),
        ({"a": None, "b": None, "c": None}, ["c"], [("a", "FOUND", True), ("c", "JOIN", True), ("b", "JOIN", False)]),
        (
            {"a": None, "b": PLAIN, "c": BALANCING},
            [],
            [("c", "KEEP", True), ("b", "KEEP", False), ("a", "JOIN", False)],
        ),
        ({"a": PLAIN, "b": BALANCING}, ["a"], [("b", "KEEP", True), ("a", "REJOIN", True)]),
        ({"a": None, "b": PLAIN}, ["a"], [("b", "SUCCEED", True), ("a", "JOIN", True)]),
        ({"a": PLAIN, "b": PLAIN}, ["b"], [("b", "SUCCEED", True), ("a", "KEEP", False)]),
    ],
)
def test_a_balancer_runs_before_any_host_joins(found, balancers, expected):
    steps = steps_for(found, balancers, {})
    assert [(step.url, step.action.name, step.has_balancer) for step in steps] == expected


def test_host_that_rejoins_is_asked_about_and_keeps_its_address():
    steps = steps_for({"a": BALANCING, "b": PLAIN}, ["b"], {"a": BALANCING.address, "b": PLAIN.address})
    assert [step.address for step in steps] == ["", PLAIN.address]
    assert len(list(questions(steps))) == 1


def test_hosts_of_two_clusters_are_refused():
    with pytest.raises(Refused):
        steps_for({"a": BALANCING, "b": Member(has_balancer=False, address="10.0.0.2", key=b"other")}, [], {})
