"""Goals and tables from a report, also from that of a partial run."""

import json

import pytest

from tools.bench.goals import GOALS, Goal, goal_rows
from tools.bench.page import COMPARISONS, RESULTS, markdown
from tools.bench.report import Cell
from tools.bench.scenarios import ON_REQUEST, SCENARIOS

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
    assert rows == [["60 ms", "**10 ms** |"]]


def test_values_that_look_alike_are_equally_bold():
    site = {"rosterd": {"p50_s": 0.351}, "nginx": {"p50_s": 0.354}}
    assert "| 350 ms | 350 ms |" in markdown(ABOUT | {"site": site})
    assert "| **350 ms** | **350 ms** | 490 ms |" in markdown(ABOUT | {"site": site | {"envoy": {"p50_s": 0.49}}})


def test_goals_of_a_partial_run_are_met_missed_or_not_measured():
    ours = {"rosterd": {"join_p50_s": 0.04, "join_p99_s": 0.3, "join_added_twice": 1}}
    peers = {"nginx": {"join_p50_s": 0.3, "join_p99_s": 0.5}, "envoy": {"join_p50_s": 0.2}}
    assert [row[1:] for row in goal_rows({"scale_10000": ours | peers, "burst": {"rosterd": {"p50_s": 0.2}}})] == [
        ("200 ms", "", "", "at most 1.5 x", "not measured"),
        ("40 ms", "nginx or envoy: 200 ms", "0.20", "at most 0.21 x", "met"),
        ("300 ms", "nginx: 500 ms", "0.60", "at most 0.5 x", "MISSED"),
        ("1", "", "", "at most 0", "MISSED"),
    ]


def test_earlier_release_gets_a_goal_and_no_column():
    edits = {"rosterd": {"edit_1000_p50_s": 3.0}, "rosterd 0.13.0 (abc)": {"edit_1000_p50_s": 2.0}}
    report = ABOUT | {"services_own_file": edits}
    assert "| an edit of that file | 3.0 s |\n" in markdown(report)
    assert list(goal_rows(report))[-1][3:] == ("1.5", "at most 0.5 x", "MISSED")


def test_each_goal_and_row_is_from_the_default_run_of_the_benchmark():
    """A row from a misspelt scenario would be left out silently."""
    scenarios = [scenario for scenario in SCENARIOS if set(scenario.words).isdisjoint(ON_REQUEST)]
    runs = {(result, name) for scenario in scenarios for result in scenario.results for name in scenario.runs}
    cells = [cell for goal in GOALS for cell in (goal.ours, *goal.theirs)]
    cells += [Cell(scenario, figure) for table in COMPARISONS for _, scenario, figure in table.rows]
    assert {(cell.scenario, cell.contender) for cell in cells} <= runs
    assert {cell.contender for cell in cells}.isdisjoint(ON_REQUEST)
