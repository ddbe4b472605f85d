"""What CI selects by name exists: a test that was renamed would otherwise no longer run there."""

import re
import subprocess
from pathlib import Path
from typing import Final

TREE: Final = Path(__file__).parents[2]
NAMES_OF_TESTS: Final = re.compile(r"^ *(?:async )?def (test_\w+)", re.MULTILINE)


def test_ci_selects_existing_tests() -> None:
    """Each part of an expression for `-k` in `.ci/run` is in the name of a test."""
    script = (TREE / ".ci" / "run").read_text(encoding="utf-8")
    expressions = re.findall(r'-k "(?:not )?([^"]+)"', script)
    parts = [part for expression in expressions for part in expression.split(" or ")]
    files = (TREE / "tests").rglob("test_*.py")
    names = [name for file in files for name in NAMES_OF_TESTS.findall(file.read_text(encoding="utf-8"))]
    assert parts
    assert [part for part in parts if not any(part in name for name in names)] == []


def test_ci_names_existing_paths() -> None:
    """A path that was renamed would never count as changed again."""
    script = (TREE / ".ci" / "run").read_text(encoding="utf-8")
    covered, tests = re.findall(r"if (?:! )?changed (.+); then", script), re.findall(r"tests/[\w/.{,}]+", script)
    covered += re.findall(r"^only_for (.+) --", script, re.MULTILINE)
    assert covered
    assert tests
    subprocess.run(["bash", "-c", f"ls -d {' '.join(covered + tests)}"], cwd=TREE, check=True)
