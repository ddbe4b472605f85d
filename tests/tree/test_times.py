"""Runs are measured, and the table takes their times."""

import os
import subprocess
import sys

from tests import times
from tests.times import TREE, Time

SUITE = """
import pytest

@pytest.mark.parametrize("case", "ab")
def test_it(case): ...
"""
TEN_SECONDS_A_PHASE = """
import pytest

@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(call):
    call.duration = 10
"""


def test_table_takes_the_files_that_ran_whole_and_keeps_the_others(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "pytest.ini").touch()
    (tmp_path / "conftest.py").write_text(TEN_SECONDS_A_PHASE)
    (tmp_path / times.TABLE).write_text("heading\ntest_old.py\t7\t5\ntest_picked.py\t7\t5\ntest_deleted.py\t7\t5\n")
    for name in ("old", "new", "picked"):
        (tmp_path / f"test_{name}.py").write_text(SUITE)
    environ = os.environ | {"PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(TREE)}
    environ.pop("COVERAGE_PROCESS_START", None)
    for arguments in (["test_old.py", "--forks=2"], ["test_new.py"], ["test_picked.py::test_it[a]"]):
        command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", f"--basetemp={tmp_path}/base", *arguments]
        subprocess.run(command, cwd=tmp_path, env=environ, check=True, timeout=600)

    times.renew(tmp_path)

    expected = {"test_old.py": Time(60, 30), "test_new.py": Time(60, 30), "test_picked.py": Time(7, 5)}
    assert times.read_table(tmp_path) == expected
