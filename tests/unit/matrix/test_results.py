"""Counts, table and exit code of the version matrix.

A suite without an executed test, or with another version, fails.
"""

from __future__ import annotations

import asyncio
import io
import os
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from tools.matrix.options import WrongUsage, options_of
from tools.matrix.run import SUITE_S, Programs, count_of_demo, count_of_junit, run_and_repeat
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


def counts_in_turn(counts: list[Count], tmp_path: Path, max_repeats: int) -> tuple[Count, list[str]]:
    """Run a suite that returns these counts one after the other.

    Return the final count and the directories of the runs.
    """
    folders: list[Path] = []

    async def run(folder: Path) -> Count:
        folders.append(folder)
        return counts[len(folders) - 1]

    count = asyncio.run(run_and_repeat(run, tmp_path, max_repeats))
    assert all(folder.is_dir() for folder in folders)
    return count, [folder.relative_to(tmp_path).as_posix() for folder in folders]


def test_suite_that_passes_when_repeated_has_passed_with_a_note(tmp_path: Path) -> None:
    """The table and the last lines show that the suite is unstable."""
    failed = Count(passed=8, failed=1, problem="the demo did not hold")
    count, folders = counts_in_turn([failed, GOOD], tmp_path, max_repeats=1)
    assert folders == [".", "repeated"]
    assert (count.ok, str(count)) == (True, "9 passed, repeated")
    result = Result(ROW, "3.4.7-1", {"contract": GOOD, "demo": count})
    assert result.ok
    assert problems_of([result]) == ["3.4, demo: repeated, since at first: the demo did not hold"]


def test_suite_that_fails_twice_has_failed(tmp_path: Path) -> None:
    """Both reasons are reported."""
    count, folders = counts_in_turn([Count(passed=7, failed=2), Count(passed=8, failed=1)], tmp_path, max_repeats=1)
    assert (len(folders), count.ok, str(count)) == (2, False, "8 passed, 1 FAILED, repeated")
    assert problems_of([Result(ROW, "3.4.7-1", {"demo": count})]) == [
        "3.4, demo: repeated, since at first: 2 failed",
        "3.4, demo: 1 failed",
    ]


@pytest.mark.parametrize(
    ("count", "max_repeats"),
    [
        pytest.param(GOOD, 1, id="passed"),
        pytest.param(Count(passed=8, failed=1), 0, id="not in CI"),
        pytest.param(Count(seconds=SUITE_S, problem="no end after 1200 s"), 1, id="a second time would take as long"),
    ],
)
def test_suite_is_not_repeated_in_other_cases(count: Count, max_repeats: int, tmp_path: Path) -> None:
    """Only a suite that fails in CI before its timeout is repeated."""
    assert counts_in_turn([count], tmp_path, max_repeats) == (count, ["."])


def test_failed_suites_are_repeated_in_ci_only() -> None:
    """A developer should notice an unstable suite at once."""
    assert (options_of({"CI": "true"}, ROWS).max_repeats, options_of({}, ROWS).max_repeats) == (1, 0)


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
