"""Servers in the status."""

from __future__ import annotations

from dataclasses import replace

from testbed.reports import RUNNING, SEEN, at_work
from tests.support.answers import status_answer
from tests.support.problem_scenes import shown_in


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
