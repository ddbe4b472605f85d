"""The variable by which the suites of the Makefile give paths and options to pytest."""

import os
import subprocess
from pathlib import Path
from typing import Final

import pytest

TREE: Final = Path(__file__).parents[2]
SUITES: Final = (
    "test unit processes pairs scenarios examples packaging compat e2e faults apps monitoring machines browser"
)


@pytest.mark.parametrize("suite", SUITES.split())
def test_variable_reaches_pytest(suite: str) -> None:
    command = ["make", "--dry-run", suite, "T=-k chosen"]
    done = subprocess.run(
        command, cwd=TREE, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, check=True
    )
    last = done.stdout.splitlines()[-1].split()
    assert (last[1:3], last[-2:]) == (["-m", "pytest"], ["-k", "chosen"])
