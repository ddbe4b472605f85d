"""Changes the daemon's pure modules in small ways, and lists the changes that no fast test notices: `make mutants`.

mutmut makes each change (a mutant) and runs the unit tests that reach the changed function. `mutants.toml` has the
modules, and the changes after which the program does the same, each with its reason: these do not count.

- `SAMPLE=n`: how many mutants are tried (200)
- `SEED=n`: which ones are drawn (1)
- `MODULES="policy reconcile.plan.planner"`: packages or modules to draw from
- `MINUTES=n`: the run ends after this long (30)

Exit codes: 0 at least 95 % were noticed, 1 fewer were, 2 no valid result: none or not all of them were tried.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import Final

TREE: Final = Path(__file__).resolve().parents[1]
STAGE: Final = TREE / ".mutants"
"""A folder with the tree in the layout that mutmut needs, and with the results of earlier runs."""

LINKS: Final = {
    "src": "daemon",
    "tests": "tests",
    "haproxy": "haproxy",
    "examples": "examples",
    "setup.cfg": "setup.cfg",
    "pyproject.toml": "tools/mutants.toml",
}


def main() -> int:
    """Try a sample of mutants.

    Returns:
        The exit code.
    """
    STAGE.mkdir(exist_ok=True)
    for name, target in LINKS.items():
        link = STAGE / name
        link.unlink(missing_ok=True)
        link.symlink_to(TREE / target)
    command = [sys.executable, "-m", "tools.mutant_run"]
    return subprocess.run(command, cwd=STAGE, env={**os.environ, "PYTHONPATH": str(TREE)}, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
