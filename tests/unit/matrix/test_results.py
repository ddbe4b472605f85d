"""Counts, table and exit code of the version matrix.

A suite without an executed test, or with another version, fails.
"""

import io
import os
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from tools.matrix.options import WrongUsage, options_of
from tools.matrix.run import Programs, count_of_demo, count_of_junit
from tools.matrix.suites import NEW_SERF, Row, Suite
from tools.matrix.table import Count, Result, as_json, problems_of, table_of

TREE = Path(__file__).parents[3]
PROGRAMS = Programs(Path("/programs/haproxy-3.4/bin/haproxy"), "3.4", Path("/programs/serf-0.10.1/bin/serf"))
ROW = Row("3.4", suites=(Suite("contract", ("tests/contract",)), Suite("demo")))
GOOD = Count(passed=9, seconds=1.0)


def junit(**counts: int) -> str:
    """Return a report of pytest with these counts."""
    attributes = " ".join(f'{key}="{value}"' for key, value in counts.items())
    return (
        f'<?xml version="1.0" encoding="utf-8"?><testsuites name="pytest tests"><testsuite {attributes}/></testsuites>'
    )


@pytest.mark.parametrize(
    ("counts", "expected"),
    [
        ({"tests": 10, "failures": 0, "errors": 0, "skipped": 0}, Count(passed=10)),
        ({"tests": 10, "failures": 2, "errors": 1, "skipped": 3}, Count(passed=4, failed=3, skipped=3)),
        ({"tests": 0, "failures": 0, "errors": 0, "skipped": 0}, Count()),
        ({"tests": 1, "failures": 0, "errors": 1, "skipped": 0}, Count(failed=1)),
    ],
)
def test_counts_of_pytest_are_read(counts: dict[str, int], expected: Count) -> None:
    """Errors of fixtures and of collection are failures."""
    assert count_of_junit(junit(**counts)) == expected


@pytest.mark.parametrize(
    "count", [Count(), Count(skipped=7), Count(passed=9, failed=1), Count(passed=9, problem="late")]
)
def test_suite_without_a_passed_test_has_failed(count: Count) -> None:
    """The cases are no test, only skipped tests, a failed test, and a problem outside the tests."""
    assert not count.ok
    result = Result(ROW, "3.4.7-1", {"contract": GOOD, "demo": count})
    assert not result.ok
    assert as_json([result])["ok"] is False
    (problem,) = problems_of([result])
    assert problem.startswith("3.4, demo: ")


def test_row_without_one_of_its_suites_has_failed() -> None:
    """A matrix without rows has failed too."""
    assert not Result(ROW, "3.4.7-1", {"contract": GOOD}).ok
    assert as_json([])["ok"] is False
    assert Result(ROW, "3.4.7-1", {"contract": GOOD, "demo": GOOD}).ok


def test_table_shows_the_tests_that_have_passed_only_when_repeated() -> None:
    count = Count(passed=8, failed=1).excused()
    assert (count.ok, str(count)) == (True, "8 passed, 1 repeated")


def report(**changes: object) -> dict[str, Any]:
    """Return the report of a successful demo with these changes."""
    good = {
        "ok": True,
        "steps": [{"ok": True}, {"ok": True}],
        "haproxy": "3.4.7-1",
        "executables": ["/usr/bin/python3.11", str(PROGRAMS.haproxy), str(PROGRAMS.serf)],
    }
    return good | changes


def test_count_of_a_demo_is_that_of_its_steps() -> None:
    """A demo that reached only some steps has failed, although each of them succeeded."""
    assert count_of_demo(report(), PROGRAMS) == Count(passed=2)
    held = count_of_demo(report(ok=False), PROGRAMS)
    assert (held.passed, held.ok, held.problem) == (2, False, "the demo did not hold")


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"haproxy": "2.6.12-1+deb12u4"}, "the demo ran HAProxy 2.6.12-1+deb12u4"),
        ({"haproxy": ""}, "the demo ran HAProxy of an unknown version"),
        ({"executables": [str(PROGRAMS.haproxy), "/usr/bin/serf"]}, f"the demo did not run {PROGRAMS.serf}"),
        ({"executables": ["/usr/sbin/haproxy", str(PROGRAMS.serf)]}, f"the demo did not run {PROGRAMS.haproxy}"),
        (
            {"executables": [str(PROGRAMS.haproxy), str(PROGRAMS.serf), "/usr/sbin/haproxy"]},
            f"the demo ran other programs too: {PROGRAMS.haproxy}, {PROGRAMS.serf}, /usr/sbin/haproxy",
        ),
    ],
)
def test_demo_with_another_version_has_failed(changes: dict[str, Any], problem: str) -> None:
    """The successful steps do not matter then."""
    count = count_of_demo(report(**changes), PROGRAMS)
    assert (count.ok, count.problem) == (False, problem)


def test_environment_selects_the_programs_of_the_row() -> None:
    """Variables that could select other programs are removed. The expected versions are added for the tests."""
    environ = PROGRAMS.environ({"PATH": "/usr/bin", "HAPROXY": "/other", "DEMO_STAY": "1", "HOME": "/root"})
    assert environ == {
        "PATH": os.pathsep.join(["/programs/haproxy-3.4/bin", "/programs/serf-0.10.1/bin", "/usr/bin"]),
        "HOME": "/root",
        "EXPECT_HAPROXY": "3.4",
        "EXPECT_SERF": str(PROGRAMS.serf),
    }


def test_table_has_each_row_and_suite() -> None:
    """A suite that does not belong to a row has a dash. A version that is not available is a failure."""
    console = Console(width=120, file=io.StringIO(), record=True)
    late = Count(problem="haproxy 3.2 cannot be had")
    console.print(
        table_of(
            [
                Result(ROW, "3.4.7-1", {"contract": Count(passed=8, failed=1), "demo": GOOD}),
                Result(Row("3.2", suites=ROW.suites), "", {"contract": late, "demo": late}),
                Result(Row("3.0", suites=ROW.suites[1:]), "3.0.11", {"demo": GOOD}),
            ]
        )
    )
    rows = [line.split() for line in console.export_text().splitlines() if line[1:2] == "3" or line[:1] == "3"]
    assert rows == [
        ["3.4", "3.4.7-1", "8", "passed,", "1", "FAILED", "9", "passed", "NO"],
        ["3.2", "-", "FAILED", "FAILED", "NO"],
        ["3.0", "3.0.11", "-", "9", "passed", "yes"],
    ]


ROWS = (Row("2.6"), Row("3.4"), NEW_SERF)


def test_everything_is_run_by_default() -> None:
    """Empty variables are ignored."""
    assert options_of({}, ROWS).rows == ROWS
    assert options_of({"VERSIONS": "", "SUITES": ""}, ROWS).rows == ROWS


def test_rows_and_suites_are_chosen_by_name() -> None:
    """Names are separated by blanks or commas. The order is always that of the matrix."""
    options = options_of({"VERSIONS": "3.0+serf-0.10.1,2.6", "SUITES": "demo", "MATRIX_REPORT": "f"}, ROWS)
    assert [(row.name, [suite.name for suite in row.suites]) for row in options.rows] == [
        ("2.6", ["demo"]),
        ("3.0+serf-0.10.1", ["demo"]),
    ]
    assert options.report == Path("f")


@pytest.mark.parametrize(
    ("environ", "message"),
    [
        ({"VERSIONS": "2.6 9.9"}, r"VERSIONS=9\.9: may be any of 2\.6, 3\.4, 3\.0\+serf-0\.10\.1"),
        ({"SUITES": "nonsense"}, "SUITES=nonsense: may be any of contract, twins, runtime, reload, template, demo"),
        ({"VERSIONS": "3.0+serf-0.10.1", "SUITES": "reload"}, r"SUITES=reload: none of them is run on 3\.0\+serf"),
    ],
)
def test_unknown_names_are_refused(environ: dict[str, str], message: str) -> None:
    """A matrix that runs no test would prove nothing."""
    with pytest.raises(WrongUsage, match=message):
        options_of(environ, ROWS)


@pytest.mark.parametrize("path", sorted({path for row in ROWS for suite in row.suites for path in suite.paths}))
def test_every_path_of_a_suite_exists(path: str) -> None:
    """A renamed file must not drop out of the matrix unnoticed."""
    assert (TREE / path).exists()
