"""CI's rule for a test that has failed, checked with small suites."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.repeats import MAX_TESTS

TREE = Path(__file__).parents[2]
XDIST = ("-p", "xdist", "-n", "1")
SUITE = """
import os, pathlib, pytest

def test_other():
    globals()["after_other"] = True

@pytest.mark.parametrize("case", {cases})
def test_racy(case):
    with open("runs", "a") as runs:
        print("together" if "after_other" in globals() else "alone", file=runs)
    number = len(pathlib.Path("runs").read_text().split())
    assert number not in {failing}, f"lost in run {{number}}"
"""


def run(folder, *options, failing=(1,), cases=("a b::c",), more=""):
    """Run a suite whose test fails in these of its runs. Return the process, the test's runs and the report."""
    (folder / "test_suite.py").write_text(SUITE.format(failing=failing, cases=cases) + more)
    (folder / "pytest.ini").write_text("[pytest]\nmarkers = stored_data\n")
    shutil.copy(TREE / "tests" / "conftest.py", folder)
    report = folder / "report"
    environ = os.environ | {
        "PYTEST_ADDOPTS": "",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONPATH": str(TREE),
        "REPEATS_REPORT": str(report),
    }
    command = [sys.executable, "-m", "pytest", *options]
    done = subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, check=False, timeout=600)
    return done, (folder / "runs").read_text().split(), report.read_text()


def test_three_passes_alone_excuse_a_failure_which_is_reported(tmp_path):
    done, runs, report = run(tmp_path, *XDIST)
    assert (done.returncode, runs) == (0, ["together", "alone", "alone", "alone"])
    assert "1 passed, 1 repeated" in done.stdout.splitlines()[-1]
    assert "lost in run 1" in done.stdout
    assert report.startswith("test_suite.py::test_racy[a b::c]")
    assert "test_suite.py:12" in report
    assert "lost in run 1" in report


def test_failure_of_the_last_repeat_fails_the_suite_and_ends_the_repeats(tmp_path):
    done, runs, report = run(tmp_path, cases=("a", "b"), failing=(1, 2, 5))
    assert (done.returncode, runs.count("alone")) == (1, 3)
    assert [f"lost in run {number}" in report for number in (1, 2, 5)] == [True, True, False]


@pytest.mark.parametrize(
    "more",
    [
        pytest.param("pytestmark = pytest.mark.stored_data", id="stored data"),
        pytest.param("def test_crash(): os._exit(1)", id="crash"),
        pytest.param(f"@pytest.mark.parametrize('n', range({MAX_TESTS}))\ndef test_many(n): assert 0", id="many"),
    ],
)
def test_failure_is_not_repeated(tmp_path, more):
    done, runs, report = run(tmp_path, *XDIST, "--max-worker-restart=0", more=more)
    assert (done.returncode, runs) == (1, ["together"])
    assert "lost in run 1" in report


def test_repeats_do_not_excuse_a_file_that_cannot_be_collected(tmp_path):
    (tmp_path / "test_broken.py").write_text("import missing_module")
    done, runs, _ = run(tmp_path, *XDIST)
    assert (done.returncode, runs) == (1, ["together"])
