"""With `REPEATS_REPORT=FILE`, a test that has failed is excused if it then passes three times alone.

One stall of the machine fails a test that sends requests. A single repeat would also hide most races.
The repeats follow the suite, each in a new process. The file gets each failed test, with its first failure.
"""

import subprocess
import sys
import textwrap
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import pytest

VARIABLE = "REPEATS_REPORT"
PASSES = 3
MAX_TESTS = 5
"""A stall does not fail more tests than this, and their repeats would take too long."""
MAX_LINES = 20
MAX_COLUMNS = 400


class Repeats:
    """A plugin of pytest's main process."""

    def __init__(self, report_file: Path) -> None:
        self._report_file = report_file
        self._failures: dict[str, list[pytest.TestReport]] = defaultdict(list)
        self._are_excused = False

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._failures[report.nodeid].append(report)

    # As the innermost wrapper, it still has the engine that tests/e2e starts around the loop.
    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        result = yield
        if self._failures and self._repeat_all(session):
            self._are_excused = True
            session.testsfailed = 0
        return result

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Count excused tests as repeated. pytest has printed their tracebacks by now."""
        if self._are_excused:
            terminalreporter.stats.pop("failed", None)
            terminalreporter.stats.pop("error", None)
            terminalreporter._add_stats("repeated", [reports[0] for reports in self._failures.values()])

    def _repeat_all(self, session: pytest.Session) -> bool:
        """Repeat the failed tests for as long as the suite can still pass, and return whether it has."""
        obstacle = self._obstacle(session)
        for test, reports in self._failures.items():
            if obstacle:
                outcome = f"FAILED, and not repeated, since {obstacle}"
            elif _passes_alone(test, session.config):
                outcome = f"failed, then passed {PASSES} times alone"
            else:
                outcome = "FAILED, and failed again alone"
                obstacle = "another test has failed again"
            with self._report_file.open("a", encoding="utf-8", errors="backslashreplace") as file:
                file.write(f"{test}: {outcome}\n{_excerpt(reports[0])}\n")
        return not obstacle

    def _obstacle(self, session: pytest.Session) -> str:
        """Return why no repeat can excuse this run; empty if repeats can."""
        reports = [report for of_test in self._failures.values() for report in of_test]
        if any("stored_data" in report.keywords for report in reports):
            return "a test of stored data has failed"
        # xdist's report of a crash has neither a phase nor the test's marks.
        if any(report.when not in ("setup", "call", "teardown") for report in reports):
            return "a worker has crashed"
        if session.testsfailed > len(reports):
            return "not all tests were collected"
        if len(self._failures) > MAX_TESTS:
            return f"more than {MAX_TESTS} tests have failed"
        return ""


def _passes_alone(test: str, config: pytest.Config) -> bool:
    terminal = config.get_terminal_writer()
    command = [sys.executable, "-m", "pytest", "--quiet", test]
    for number in range(1, PASSES + 1):
        terminal.write(f"\nrepeat {number} of {PASSES}: {test}\n", flush=True)
        if subprocess.run(command, cwd=config.rootpath, check=False).returncode != 0:
            return False
    return True


def _excerpt(report: pytest.TestReport) -> str:
    """Return the test's line that failed, which may be a call of a helper, and the start of the error."""
    test_file = report.nodeid.partition("::")[0]
    places = [line for line in report.longreprtext.splitlines() if line.startswith(f"{test_file}:")]
    crash = getattr(report.longrepr, "reprcrash", None)
    error = crash.message if crash else report.longreprtext
    lines = [*places, *error.splitlines()][:MAX_LINES]
    return textwrap.indent("\n".join(line[:MAX_COLUMNS] for line in lines), "    ")
