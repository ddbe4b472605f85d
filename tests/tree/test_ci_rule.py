"""The rules of tests/conftest.py about skipped and failed tests, checked with small test suites."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

TREE = Path(__file__).parents[2]
CONFTEST = TREE / "tests" / "conftest.py"
SKIPPED_TEST = """
import pytest

@pytest.mark.skip(reason="no proxy here")
def test_skipped(): ...
"""
SKIPPED_IN_SETUP = """
import pytest

@pytest.fixture
def proxy(): pytest.skip("no proxy here")

def test_skipped(proxy): ...
"""
SKIPPED_MODULE = """
import pytest

pytest.skip("no proxy here", allow_module_level=True)
"""
EXPECTED_TO_FAIL = """
import pytest

@pytest.mark.xfail(reason="not built")
def test_later(): assert False
"""
SPOILS_WHAT_IS_SHARED = """
import pytest

made = []

@pytest.fixture(scope="module")
def agent():
    assert not any(each["is_open"] for each in made)
    made.append({"runs": True, "is_open": True})
    yield made[-1]
    made[-1]["is_open"] = False

def test_before(agent): ...

def test_stalls_once(agent):
    assert agent["runs"]
    if len(made) == 1:
        agent["runs"] = False
        raise TimeoutError

def test_after(agent):
    assert agent["runs"] and len(made) == 2
"""
WITH_CASES = """
import pytest

@pytest.mark.parametrize("number", [1, 2, 3])
def test_cases(number): assert number == 1

def test_plain(): ...
"""

SKIPPED = {"test_mark.py": SKIPPED_TEST, "test_fixture.py": SKIPPED_IN_SETUP, "test_module.py": SKIPPED_MODULE}


def run(folder: Path, suites: dict[str, str], *options: str, ci: str) -> subprocess.CompletedProcess[str]:
    """Run these test files with the conftest.py of the tests and this value of the variable CI."""
    shutil.copy(CONFTEST, folder / "conftest.py")
    for name, suite in suites.items():
        (folder / name).write_text(suite, encoding="utf-8")
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -p no:cacheprovider\n", encoding="utf-8")
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-c", "pytest.ini", "--continue-on-collection-errors", *options],
        cwd=folder,
        env=os.environ
        | {"CI": ci, "PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(TREE)},
        capture_output=True,
        text=True,
        check=False,
        timeout=600,
    )


def test_skipped_test_is_a_failure_in_ci(tmp_path: Path) -> None:
    """This holds for skips in tests, fixtures and modules. The report has the reason of each."""
    result = run(tmp_path, SKIPPED, ci="true")
    assert result.returncode != 0
    refused = [line for line in result.stdout.splitlines() if "was skipped, which CI does not allow" in line]
    for name in SKIPPED:
        assert any(line.startswith(name) and line.endswith("no proxy here") for line in refused), name


def test_skipped_test_is_no_failure_outside_of_ci(tmp_path: Path) -> None:
    result = run(tmp_path, SKIPPED, ci="")
    assert result.returncode == 0
    assert "3 skipped" in result.stdout


def test_expected_failure_is_allowed_in_ci(tmp_path: Path) -> None:
    result = run(tmp_path, {"test_suite.py": EXPECTED_TO_FAIL}, ci="true")
    assert result.returncode == 0
    assert "1 xfailed" in result.stdout


def test_first_cases_leave_out_no_whole_test(tmp_path: Path) -> None:
    result = run(tmp_path, {"test_a.py": WITH_CASES, "test_b.py": WITH_CASES}, "--first-cases", ci="true")
    assert " 4 passed, 4 deselected" in result.stdout


def test_failed_test_does_not_spoil_the_next_one(tmp_path: Path) -> None:
    result = run(tmp_path, {"test_suite.py": SPOILS_WHAT_IS_SHARED}, ci="")
    assert "1 failed, 2 passed" in result.stdout
