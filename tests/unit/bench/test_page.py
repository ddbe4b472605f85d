"""Goals and tables from a report, also from that of a partial run."""

import json

import pytest

from tests.bench.goals import GOALS, Goal
from tests.bench.page import RESULTS, TABLES, markdown
from tests.bench.report import Cell
from tests.bench.scenarios import SCENARIOS

ABOUT = {"about": json.loads(RESULTS.read_text(encoding="utf-8"))["about"]}
REPORT = {"join": {"rosterd": {"p50_s": 3.0}, "nginx": {"p50_s": 4.0}, "envoy": {"p50_s": 2.0}}}
PEERS = (Cell("join", "p50_s", "nginx"), Cell("join", "p50_s", "envoy"))


@pytest.mark.parametrize(
    ("limit", "theirs", "is_minimum", "is_met"),
    [
        (1.5, PEERS, False, True),
        (1.4, PEERS, False, False),
        (1.4, PEERS, True, True),
        (1.6, PEERS, True, False),
        (3, (), False, True),
        (2.9, (), False, False),
    ],
)
def test_goal_is_judged_against_the_best_peer_or_alone(limit, theirs, is_minimum, is_met):
    goal = Goal("join", Cell("join", "p50_s"), limit, theirs=theirs, is_minimum=is_minimum)
    assert goal.outcome(REPORT).is_met is is_met


def test_goal_is_not_judged_without_one_of_its_peers():
    report = {"join": REPORT["join"] | {"envoy": {"not_measured": "not installed"}}}
    assert Goal("join", Cell("join", "p50_s"), 2, theirs=PEERS).outcome(report) is None


def test_page_of_a_partial_run_has_only_what_was_measured():
    site = {"rosterd": {"p50_s": 0.06}, "envoy": {"p50_s": 0.01}, "traefik": {"not_measured": "not installed"}}
    lines = markdown(ABOUT | {"site": site}).splitlines()
    rows = [line.split(" | ")[1:] for line in lines if line.startswith("| ") and not line.startswith("|  |")]
    assert rows == [["60 ms", "Envoy: 10 ms", "6.00", "at most 5", "**no** |"], ["60 ms", "**10 ms** |"]]


def test_each_goal_and_row_is_from_a_run_of_the_benchmark():
    """A row from a misspelt scenario would be left out silently."""
    runs = {(result, name) for scenario in SCENARIOS for result in scenario.results for name in scenario.runs}
    cells = [cell for goal in GOALS for cell in (goal.ours, *goal.theirs)]
    cells += [Cell(scenario, figure) for rows in TABLES.values() for _, scenario, figure in rows]
    assert {(cell.scenario, cell.contender) for cell in cells} <= runs
