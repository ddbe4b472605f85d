"""The parts of `make test-all` leave nothing out, and neither do the four kinds of tests."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tools.fresh.options import DISTROS
from tools.matrix.__main__ import ROWS

TREE = Path(__file__).parents[2]
ALL = TREE / ".ci" / "all"
FOLDERS = {file.relative_to(TREE).parts[1] for file in TREE.glob("tests/*/**/test_*.py")}


def run(*command, **variables):
    environ = {"PATH": os.environ["PATH"]} | variables
    return subprocess.run(command, cwd=TREE, env=environ, capture_output=True, text=True, check=False, timeout=90)


def values_of(variable, text):
    return set(" ".join(re.findall(rf"{variable}='?([^']+)'", text)).replace("tests/", "").split())


@pytest.fixture
def with_failing_faults(tmp_path):
    """A PATH whose `make` runs nothing, and fails for the target `faults`."""
    (tmp_path / "make").write_text('#!/bin/sh\ncase "$*" in *faults*) exit 2; esac\n')
    (tmp_path / "make").chmod(0o755)
    return f"{tmp_path}:{os.environ['PATH']}"


def test_each_folder_is_of_a_kind():
    """The benchmark's smoke runs need the machine for themselves."""
    commands = run("make", "--dry-run", "unit", "processes", "e2e", "machines").stdout
    assert values_of("testpaths", commands) == FOLDERS - {"bench"}


def test_parts_have_each_folder_version_and_system(pytestconfig):
    done = run(ALL, MAKEFLAGS="--dry-run")
    assert done.returncode == 0, done.stderr
    of_make_test = set(re.findall(r"tests/(\w+)", re.search("testpaths = .*", pytestconfig.inipath.read_text())[0]))
    of_the_matrix = {"twins"}
    assert values_of("testpaths", done.stdout) | of_make_test | of_the_matrix == FOLDERS
    assert values_of("VERSIONS", done.stdout) == {row.name for row in ROWS}
    assert values_of("DISTROS", done.stdout) == {distro.name for distro in DISTROS}


def test_failed_part_fails_the_run_and_stops_no_other(with_failing_faults):
    done = run(ALL, "faults", "pairs", PATH=with_failing_faults)
    results = [line.split()[1:3] for line in done.stdout.splitlines()[-2:]]
    assert (done.returncode, results) == (1, [["faults", "FAILED"], ["pairs", "passed"]])


def test_unknown_part_is_refused_before_any_runs(with_failing_faults):
    done = run(ALL, "pairs", "misspelt", PATH=with_failing_faults)
    assert (done.returncode, done.stdout, "misspelt" in done.stderr) == (2, "", True)


@pytest.mark.parametrize(("parts", "needs_it"), [("", True), ("faults e2e-data", True), ("faults pairs", False)])
def test_only_parts_with_containers_need_the_plugin_of_compose(parts, needs_it):
    assert ("with-compose" in run("make", "--dry-run", "test-all", f"PARTS={parts}").stdout) == needs_it


@pytest.mark.parametrize(("fetch", "result"), [('mkdir -p "$5/bin"', (0, "began\n")), ("exit 1", (1, ""))])
def test_missing_plugin_is_installed_or_stops_the_run_at_once(tmp_path, fetch, result):
    for name, text in {"docker": 'test -L "$DOCKER_CONFIG/cli-plugins/docker-compose"', "micromamba": fetch}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    command = "sh", "-c", "docker compose version && echo began"
    done = run(TREE / ".ci" / "with-compose", *command, PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert (done.returncode, done.stdout) == result
