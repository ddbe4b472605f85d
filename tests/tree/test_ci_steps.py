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


@pytest.mark.parametrize("step", ["step a", "beside step a", "step a with_repeats", "step a repeated_whole"])
@pytest.mark.parametrize(("command", "code"), [("true", 0), ("false", 1)])
def test_failed_step_fails_the_run_and_stops_no_other(tmp_path, step, command, code):
    done = run(tmp_path, f"{step} {command}\nstep later touch later")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (code, SUMMARY)
    assert (tmp_path / "later").exists()


def test_repeats_are_allowed_for_one_step_and_named_at_the_end(tmp_path):
    steps = """
    step a with_repeats sh -c 'echo test_racy >>"$REPEATS_REPORT"'
    step b sh -c 'echo FAILED test_wrong $REPEATS_REPORT; exit 1'
    """
    assert run(tmp_path, steps).stdout.splitlines()[-3:] == ["a:test_racy", "b:FAILED test_wrong", SUMMARY]


@pytest.mark.parametrize(("failing", "runs", "code"), [("1", 4, 0), ("1|2", 2, 1), ("1|4", 4, 1)])
def test_failed_command_has_to_pass_three_times(tmp_path, failing, runs, code):
    racy = f"echo >>runs; n=$(wc -l <runs); case $n in {failing}) echo lost in run $n; exit 1; esac"
    done = run(tmp_path, f"beside step a repeated_whole sh -c '{racy}'")
    assert (done.returncode, (tmp_path / "runs").read_text().count("\n")) == (code, runs)
    assert done.stdout.splitlines()[-2:] == ["a:    lost in run 1", SUMMARY]


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
@pytest.mark.parametrize(("then", "expected"), [("", {"third"}), ("rm -rf .git", {"second", "third"})])
def test_changes_count_from_the_last_release(tmp_path, then, expected):
    run(
        tmp_path, f"{TWO_RELEASES}{then}\nfor path in second third; do if changed $path; then touch $path.ran; fi; done"
    )
    assert {file.stem for file in tmp_path.glob("*.ran")} == expected


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
@pytest.mark.parametrize(
    ("passed", "expected"),
    [
        pytest.param("$(git rev-parse HEAD~1)", {"fourth"}, id="after the release"),
        pytest.param("$(git rev-parse HEAD~3)", {"third", "fourth"}, id="before the release"),
        pytest.param("0123abcd", {"second", "third", "fourth"}, id="unknown"),
    ],
)
def test_changes_count_from_a_later_commit_that_has_passed(tmp_path, passed, expected):
    note = f"mkdir .ci; printf '# a comment\\n%s\\n' {passed} >.ci/passed"
    ask = "for path in second third fourth; do if changed $path; then touch $path.ran; fi; done"
    run(tmp_path, f"{TWO_RELEASES}{note}\n{ask}")
    assert {file.stem for file in tmp_path.glob("*.ran")} == expected


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
@pytest.mark.parametrize(
    ("words", "expected"),
    [("first -- second a", "x --ignore second --ignore a"), ("first third -- second", "x"), ("first -- a third", "x")],
)
def test_tests_are_left_out_unless_they_or_their_code_have_changed(tmp_path, words, expected):
    run(tmp_path, f'{TWO_RELEASES}left_out=x\nonly_for {words}\nprintf %s "$left_out" >options')
    assert (tmp_path / "options").read_text() == expected


BEFORE_MOVES = """
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b
save() { git add .; git commit -qm "${1:-Save}"; }
edit() { echo more >>"$1"; }
git init -q -b main
mkdir -p tests/compat/interfaces old new newer
seq 100 >old/file
save
touch "tests/compat/interfaces/$(git rev-parse --short HEAD).txt"
save
"""
MOVE = "git mv old/file new/file"


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
@pytest.mark.parametrize(
    ("history", "expected"),
    [
        pytest.param(f"{MOVE}; save", "", id="a move"),
        pytest.param(MOVE, "", id="a staged move"),
        pytest.param(f"{MOVE}; edit new/file; save", "old new new/file", id="a move with an edit"),
        pytest.param(f"{MOVE}; chmod +x new/file; save", "old new new/file", id="a move with a new mode"),
        pytest.param(f"{MOVE}; save; edit new/file", "new new/file", id="an unsaved edit after a move"),
        pytest.param(f"edit old/file; save; {MOVE}; save", "old new new/file", id="an edit before a move"),
        pytest.param(
            f"edit old/file; save; git mv old/file old/other; save; git mv old/other old/file; save; {MOVE}; save",
            "old new new/file",
            id="an edit before three moves",
        ),
        pytest.param(f"{MOVE}; save; echo other >old/file; save", "old", id="another file under the old name"),
        pytest.param("git rm -q old/file; save", "old", id="a deletion"),
        pytest.param("edit newer/file; save", "", id="a folder with a longer name"),
        pytest.param(f"edit old/file; save 'Use the syntax of 4'; {MOVE}; save", "", id="new syntax before a move"),
        pytest.param(
            f"git switch -qc side; {MOVE}; save; git switch -q main; edit other; save; git merge -q --no-edit side",
            "",
            id="a merged move",
        ),
        pytest.param(
            f"git switch -qc side; edit old/file; save; git switch -q main; {MOVE}; save; git merge -q --no-edit side",
            "old new new/file",
            id="an edit beside a move",
        ),
    ],
)
def test_changes_follow_a_moved_file(tmp_path: Path, history: str, expected: str) -> None:
    ask = "for path in old new new/file; do if changed $path; then echo $path; fi; done"
    done = run(tmp_path, f"{BEFORE_MOVES}{history}\n{ask}")
    assert done.returncode == 0, done.stderr
    assert [line for line in done.stdout.splitlines() if line.startswith(("old", "new"))] == expected.split()
