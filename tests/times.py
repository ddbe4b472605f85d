"""How long each test file takes, so that the longest ones start first.

Each run leaves its measurements in `build/test-times.json`. `make times` moves them into the table `tests/times.tsv`.
A file that has not run keeps its row.
"""

import csv
import fcntl
import json
import math
import sys
from collections import defaultdict
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

import pytest

TREE: Final = Path(__file__).parents[1]
TABLE: Final = Path("tests/times.tsv")
MEASURED: Final = Path("build/test-times.json")


class Time(NamedTuple):
    """The wall time of a file's tests with their fixtures, beside the other tests of their suite."""

    total_s: int
    longest_test_s: int


UNKNOWN: Final = Time(total_s=120, longest_test_s=60)
"""A new file starts early, which costs nothing if it turns out to be short."""


def time_of(file: str | Path) -> Time:
    """Return the table's row for a test file, whose path is absolute or relative to the tree."""
    return _committed().get(TREE / file, UNKNOWN)


@cache
def _committed() -> dict[Path, Time]:
    return {TREE / file: time for file, time in read_table(TREE).items()}


def read_table(tree: Path) -> dict[str, Time]:
    with (tree / TABLE).open(encoding="utf-8") as table:
        _heading, *rows = csv.reader(table, delimiter="\t")
    return {file: Time(int(total_s), int(longest_s)) for file, total_s, longest_s in rows}


class Stopwatch:
    """A plugin of pytest's main process, which adds the times of its tests to the measurements."""

    def __init__(self) -> None:
        self._seconds: dict[str, float] = defaultdict(float)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid] += report.duration

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if not self._seconds or not _has_run_whole_files(session):
            return
        path = session.config.rootpath / MEASURED
        path.parent.mkdir(exist_ok=True)
        with path.open("a+", encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # suites run side by side
            file.seek(0)
            try:
                earlier = json.load(file)
            except ValueError:  # the file is new, or a run was killed while it wrote
                earlier = {}
            file.truncate(0)
            json.dump(earlier | self._seconds, file, indent=0)


def _has_run_whole_files(session: pytest.Session) -> bool:
    """True unless tests were picked by name, or the run was cut short. A choice by marks counts, as CI makes one."""
    config = session.config
    is_picked = config.option.keyword or any("::" in argument for argument in config.args)
    is_cut_short = session.shouldfail or session.exitstatus == pytest.ExitCode.INTERRUPTED
    return not (is_picked or is_cut_short or config.option.setuponly)


def by_file(seconds_by_test: Mapping[str, float]) -> dict[str, Time]:
    files = defaultdict(list)
    for test, seconds in seconds_by_test.items():
        files[test.partition("::")[0]].append(seconds)
    return {file: Time(math.ceil(sum(tests)), math.ceil(max(tests))) for file, tests in files.items()}


def renew(tree: Path) -> int:
    """Move the measurements into the table, drop the rows of deleted files, and return the number of measured files."""
    measured = by_file(json.loads((tree / MEASURED).read_text(encoding="utf-8")))
    times = read_table(tree) | measured
    with (tree / TABLE).open("w", encoding="utf-8") as table:
        writer = csv.writer(table, delimiter="\t", lineterminator="\n")
        writer.writerow(("file", *Time._fields))
        writer.writerows((file, *time) for file, time in sorted(times.items()) if (tree / file).is_file())
    (tree / MEASURED).unlink()  # or a renamed test would count twice from now on
    return len(measured)


if __name__ == "__main__":
    if not (TREE / MEASURED).exists():
        sys.exit(f"times: {MEASURED} is missing; run a suite or .ci/run first")
    sys.stdout.write(f"times: renewed {renew(TREE)} rows of {TABLE}\n")
