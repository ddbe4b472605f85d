"""The functions of .ci/steps.sh, with short lists in a repository of the test's own."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

STEPS = Path(__file__).parents[2] / ".ci" / "steps.sh"
SUMMARY = "=== 3 passed in 1.00s ==="

TWO_RELEASES = """
commit() { echo more >>"$1"; git add .; git -c user.name=a -c user.email=a@b commit -qm "$1"; }
release() { touch "tests/compat/interfaces/$(git rev-parse --short HEAD).txt"; }
git init -q
mkdir -p tests/compat/interfaces
commit first; release
commit second; release
commit third
commit fourth
"""


def run(folder, steps):
    script = f"set -euo pipefail; source \"$0\"\nstep test echo '{SUMMARY}'\n{steps}\nreport"
    command, environ = ["bash", "-c", script, STEPS], {"PATH": os.environ["PATH"]}
    return subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, timeout=90, check=False)


@pytest.mark.parametrize("step", ["step a", "beside step a", "step a with_rerun", "step a repeated_once"])
@pytest.mark.parametrize(("command", "code"), [("true", 0), ("false", 1)])
def test_failed_step_fails_the_run_and_stops_no_other(tmp_path, step, command, code):
    done = run(tmp_path, f"{step} {command}\nstep later touch later")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (code, SUMMARY)
    assert (tmp_path / "later").exists()


def test_reruns_are_allowed_for_one_step_and_named_at_the_end(tmp_path):
    done = run(tmp_path, "step a with_rerun echo RERUN test_flaky\nstep b printenv PYTEST_ADDOPTS")
    assert done.stdout.splitlines()[-2] == "a:RERUN test_flaky"
    assert "--reruns" not in done.stdout


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
@pytest.mark.parametrize(("then", "expected"), [("", {"third"}), ("rm -rf .git", {"second", "third"})])
def test_changes_count_from_the_last_release(tmp_path, then, expected):
    run(
        tmp_path, f"{TWO_RELEASES}{then}\nfor path in second third; do if changed $path; then touch $path.ran; fi; done"
    )
    assert {file.stem for file in tmp_path.glob("*.ran")} == expected
