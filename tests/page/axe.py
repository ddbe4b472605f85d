"""Runs axe-core, a script that checks accessibility rules in the page.

The script comes from a Python package that is locked with its hash.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from testbed.browser import Browser

TREE = Path(__file__).parents[2]
LOCK = TREE / "requirements" / "browser.lock"
SCRIPT = TREE / ".programs" / "axe-core" / "axe.min.js"
PIP_WITHIN_S = 300

RULES = {
    "runOnly": ["wcag2a", "wcag2aa", "wcag2aaa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"],
    "rules": {"color-contrast-enhanced": {"enabled": True}},
}
"""The rules of WCAG 2.2 for A and AA, and those for AAA that a program can check."""


def script() -> str:
    """Return axe-core's script; the first call installs it."""
    if not SCRIPT.exists():
        with tempfile.TemporaryDirectory() as folder:
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-input", "--disable-pip-version-check"]
            wheel = ["--no-deps", "--only-binary", ":all:", "--require-hashes", "--requirement", str(LOCK)]
            subprocess.run([*pip, *wheel, "--target", folder], check=True, timeout=PIP_WITHIN_S)
            SCRIPT.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(next(Path(folder).rglob("axe.min.js")), SCRIPT)
    return SCRIPT.read_text(encoding="utf-8")


def violations(page: Browser) -> list[str]:
    """Return the violations of the page in this browser: the rule, the element, and the problem."""
    page.evaluate(script() + "; window.axe = axe;")
    found: dict[str, Any] = page.evaluate_later("axe.run(document, arguments[0]).then(done)", RULES)
    assert len(found["passes"]) > 10  # without any check there would be no violations either
    return [
        f"{rule['id']}: {node['html'][:200]}: {node['failureSummary']}"
        for rule in found["violations"]
        for node in rule["nodes"]
    ]
