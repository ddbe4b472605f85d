"""A run with `--forks` loses no test and no failure."""

import os
import subprocess
import sys
from pathlib import Path

TREE = Path(__file__).parents[2]


def run(folder, **bodies):
    """Run a file for each name, with one test that has this body."""
    for name, body in bodies.items():
        (folder / f"test_{name}.py").write_text(f"import os\ndef test_{name}(): {body}\n")
    environ = os.environ | {"PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(TREE)}
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "--forks=2", f"--basetemp={folder}/base"]
    return subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, check=False, timeout=600)


def test_each_test_runs_once_in_a_fork_and_a_failure_has_its_output(tmp_path):
    in_a_fork = f"assert os.getppid() != {os.getpid()}"
    result = run(tmp_path, a=in_a_fork, b="print('said', 6 * 7); assert 1 == 2", c=in_a_fork)
    assert result.returncode == 1
    assert "1 failed, 2 passed" in result.stdout
    assert result.stdout.count("said 42") == 1


def test_worker_that_ends_early_fails_the_run_even_with_code_0(tmp_path):
    result = run(tmp_path, ends="os._exit(0)", other="pass")
    assert result.returncode == 1
    assert "test_ends.py::test_ends" in result.stdout
