"""How `rosterd-host` starts its program, with a stand-in for the command `docker`."""

import os
import subprocess

import pytest

from rosterd_ctl.cluster.script import SCRIPT
from rosterd_node.hosts.containers import PROXY_VARIABLES
from rosterd_node.hosts.lifecycle import EXIT_UNDONE

# Like the real one, it reads the input of an interactive container, whether or not that wants it.
DOCKER = r"""#!/bin/sh
echo "$*" >>calls
case $* in
    run*--interactive*) cat >/dev/null; exit "$EXIT_CODE" ;;
esac
"""
OLDER_IMAGE = 4


@pytest.fixture
def run(tmp_path):
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)

    def run(words, exit_code=0, **variables):
        environ = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "EXIT_CODE": str(exit_code), **variables}
        command = ["sh", SCRIPT, *words.split()]
        done = subprocess.run(
            command, cwd=tmp_path, env=environ, input="secret", capture_output=True, text=True, check=False
        )
        return done, (tmp_path / "calls").read_text()

    return run


@pytest.mark.parametrize("words", ["join - --name web2", "restore"])
def test_an_older_image_is_refused(run, words):
    done, calls = run(words, OLDER_IMAGE)
    assert (done.returncode, done.stdout, "too old" in done.stderr) == (1, "", True)
    assert ("secret" in calls, "volume rm" in calls) == (False, False)


@pytest.mark.parametrize("exit_code", [1, EXIT_UNDONE, 125])
def test_failure_removes_the_volumes_only_of_a_host_that_was_undone(run, tmp_path, exit_code):
    done, calls = run("init", exit_code)
    assert (done.returncode, "volume rm" in calls) == (1, exit_code == EXIT_UNDONE)
    assert not (tmp_path / "rosterd").exists()


@pytest.mark.parametrize(
    ("engine", "remote", "is_own"),
    [
        ("", "", True),
        ("unix:///var/run/docker.sock", "1", True),
        ("unix:///forwarded.sock", "1", False),
        ("ssh://web1", "", False),
    ],
)
def test_proxies_of_the_client_reach_only_its_own_host(run, engine, remote, is_own):
    _, calls = run("up", DOCKER_HOST=engine, ROSTERD_REMOTE=remote)
    for name in (*PROXY_VARIABLES, *map(str.lower, PROXY_VARIABLES)):
        assert (f"--env {name}= " not in calls) == is_own


@pytest.mark.parametrize(("variables", "program"), [({}, "rosterd-host"), ({"ROSTERCTL_ON": ""}, "rosterctl")])
def test_advice_names_the_program_that_the_user_has_run(run, variables, program):
    done, _ = run("init", **variables)
    assert f"`{program} join " in done.stderr
