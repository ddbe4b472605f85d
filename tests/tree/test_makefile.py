"""The variables by which the suites of the Makefile give paths and options to pytest."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

import pytest

TREE: Final = Path(__file__).parents[2]
OLD_VARIABLES: Final = {
    "scenarios": "S",
    "examples": "X",
    "packaging": "P",
    "compat": "K",
    "e2e": "E",
    "faults": "F",
    "apps": "A",
    "monitoring": "M",
    "machines": "C",
    "browser": "B",
}
VARIABLES: Final = [
    *((suite, "T") for suite in ("test", "unit", "processes", "pairs", *OLD_VARIABLES)),
    *OLD_VARIABLES.items(),
]


@pytest.mark.parametrize(("suite", "variable"), VARIABLES)
def test_variable_reaches_pytest(suite: str, variable: str) -> None:
    command = ["make", "--dry-run", suite, f"{variable}=-k chosen"]
    done = subprocess.run(
        command, cwd=TREE, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, check=True
    )
    last = done.stdout.splitlines()[-1].split()
    assert (last[1:3], last[-2:]) == (["-m", "pytest"], ["-k", "chosen"])
