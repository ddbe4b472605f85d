"""What rosterctl adds to a balancer's commands, with a stand-in for the command `docker`."""

import json
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from rosterd_ctl.commands.passthrough import calls, recordings, verdict
from rosterd_ctl.commands.passthrough.verdict import Findings
from rosterd_ctl.errors import CtlError
from tests.unit.ctl.exec_engine import engine_with, frame

WORDS = ("OK", "WARNING", "CRITICAL", "UNKNOWN")
DRIFT = Findings("shop", problems=["worker is not running"])


@pytest.mark.parametrize(
    ("found", "exit_codes"),
    [
        (Findings("shop"), [0, 1, 2, 3]),
        (DRIFT, [1, 1, 2, 3]),
        (Findings("shop", ["ssh://web2"]), [0, 1, 2, 3]),
        (Findings("shop", problems=["damaged"], failure_code=2), [2, 2, 2, 3]),
    ],
)
def test_check_has_one_verdict_which_is_that_of_its_exit_code(found, exit_codes):
    for balancer_code, expected in enumerate(exit_codes):
        printed = verdict.text_of_check(f"{WORDS[balancer_code]}: two\nlines\n", balancer_code)
        line, exit_code = verdict.format_check(printed, balancer_code, found)
        assert exit_code == expected
        assert [word for word in WORDS if word in line] == [line.partition(":")[0]] == [WORDS[expected]]
        assert all(text in line for text in ("two lines", *found.problems, *found.unreachable))


def test_every_form_names_a_project_that_is_down_and_none_fails_for_it():
    found = Findings("shop", is_down_where_seen=True)
    line, exit_code = verdict.format_check("in sync", 0, found)
    assert ("shop" in line, exit_code) == (True, 0)
    assert "shop" in verdict.headline("in sync", found)
    assert json.loads(verdict.as_json("{}", 0, found))["project"]["down"]


@pytest.mark.parametrize("doubt", [{"unreachable": ["ssh://web2"]}, {"problems": ["a retired container runs"]}])
def test_a_project_is_not_down_while_a_part_may_run(doubt):
    found = Findings("shop", is_down_where_seen=True, **doubt)
    assert not json.loads(verdict.as_json("{}", 0, found))["project"]["down"]


def test_check_has_a_verdict_without_any_host(tmp_path):
    command = [sys.executable, "-m", "rosterd_ctl", "status", "--check", "--on", f"unix://{tmp_path}/none"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    (line,) = done.stdout.splitlines()
    assert (done.returncode, line.partition(":")[0]) == (2, "CRITICAL")


@pytest.mark.parametrize(("found", "is_well"), [(Findings("shop"), True), (DRIFT, False)])
def test_text_and_json_agree_with_the_exit_code(found, is_well):
    fields = json.loads(verdict.as_json('{"healthy": true}', 0, found))
    assert (fields["ok"], fields["healthy"], fields["project"]["problems"]) == (is_well, True, list(found.problems))
    assert verdict.headline("healthy", found).startswith("healthy") == is_well == (found.exit_code(0) == 0)


@pytest.fixture
def balancer():
    def running(script, *, has_file=False, is_cut=False):
        def program(command, received):
            if command[0] == "test":
                return b"", int(not has_file)
            done = subprocess.run(["sh", "-c", script, *command], input=received, capture_output=True, check=False)
            return frame(done.stdout) + frame(done.stderr, 2), None if is_cut else done.returncode

        return SimpleNamespace(name="web1", url="ssh://web1", engine=engines.enter_context(engine_with(program)))

    with ExitStack() as engines:
        yield running


def test_saved_recording_is_private_and_survives_a_failed_one(balancer, tmp_path):
    file = tmp_path / "saved"
    file.write_text("an earlier recording")
    file.chmod(0o644)
    assert recordings.record(balancer("echo whole"), [], file) == 0
    assert recordings.record(balancer("echo half; exit 11"), [], file) == 11
    assert recordings.record(balancer("echo half", is_cut=True), [], file) == 1
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("whole\n", 0o600)


@pytest.mark.parametrize("command", ["render", "events"])
def test_cut_output_is_an_error(balancer, command):
    with pytest.raises(CtlError, match="web1"):
        calls.attached(balancer("echo half", is_cut=True), [command])


def test_recording_onto_a_full_disk_fails(balancer):
    with pytest.raises(CtlError):
        recordings.record(balancer("echo whole"), [], Path("/dev/full"))


@pytest.mark.parametrize(("has_file", "read"), [(False, "mine"), (True, "its own")])
def test_replay_reads_a_local_file_unless_the_balancer_has_one(balancer, tmp_path, capfd, has_file, read):
    (tmp_path / "saved").write_text("mine")
    host = balancer('case $* in *" --json -") cat ;; *) printf "its own" ;; esac', has_file=has_file)
    assert recordings.replay(host, ["--json", str(tmp_path / "saved")]) == 0
    assert capfd.readouterr().out == read


def test_error_names_the_local_file_and_a_configuration_the_real_one(balancer, capfd):
    path = "/etc/rosterd/local/users"
    assert calls.attached(balancer(f"printf {path}; printf {path} >&2; exit 4"), ["render"]) == 4
    assert capfd.readouterr() == (path, "rosterd/users")
