"""Servers in the status."""

from dataclasses import replace

import pytest

from rosterd.api.status import server_rows
from rosterd.proxy.runtime_api.stats import Figures, Reading, Traffic
from rosterd.reconcile.state.health import Health
from testbed.reports import RUNNING, SEEN, at_work
from tests.support.answers import status_answer
from tests.support.problem_scenes import shown_in


@pytest.mark.parametrize(("follows_drain", "age_s"), [(False, 360), (True, 5)])
def test_age_of_a_server_is_haproxys_unless_it_has_returned_from_a_drain(follows_drain, age_s):
    """HAProxy knows the time before the daemon's start, but a weight of 0 does not reset its age."""
    report = at_work()
    report = replace(report, health={("nodes", "web-1"): Health(True, report.now - 5, follows_drain)})
    reading = Reading(0, Traffic({}, {("nodes", "web-1"): Figures(0, 0, 0, 0, "L7OK", health_age_s=360)}), "")
    (row,) = server_rows(report, reading, report.decided.backends[0], ["web-1"])
    assert row["health_age_s"] == age_s


def test_health_of_a_new_server_is_unknown_before_its_first_check() -> None:
    """HAProxy shows it neither as up nor as down."""
    untried = replace(RUNNING, backends={"nodes": {"web-1": replace(SEEN, checked=False, stopping=True)}})
    reports = at_work(), replace(at_work(), running=untried)
    answers = [status_answer(report) for report in reports]
    rows = [answer["services"][0]["servers"][0] for answer in answers]
    assert [(row["name"], row["up"], bool(row["down_reason"])) for row in rows] == [
        ("web-1", False, True),
        ("web-1", None, False),
    ]
    troubles = [[trouble.text for trouble in shown_in(answer) if "nodes/web-1" in trouble.text] for answer in answers]
    assert [bool(each) for each in troubles] == [True, False]
