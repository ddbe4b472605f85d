"""The README's first command, on a machine with a container engine."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from compose import HOME
from compose.containers.engine import owned_by
from demo.tour.containers import PROJECT


@pytest.mark.usefixtures("images")
def test_plain_demo_runs_in_containers_without_a_failed_request(tmp_path: Path) -> None:
    """The mode is checked, since a demo that cannot have containers passes with local processes."""
    report = tmp_path / "report.json"
    environ = {key: value for key, value in os.environ.items() if not key.startswith("DEMO")}
    command = ["make", "demo", f"DEMO_REPORT={report}"]
    done = subprocess.run(command, cwd=HOME, env=environ, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    result = json.loads(report.read_text(encoding="utf-8"))
    assert (result["mode"], result["ok"], result["failed"]) == ("compose", True, 0), done.stdout
    assert owned_by(PROJECT) == ([], [], [])
