"""`RELEASE` is the commit of another daemon to test, and `ORACLE` that of another one to compare it with."""

import asyncio
import os
import tomllib
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

import pytest

from testbed.releases import TREE, install, installed_in
from tests.compat.releases import LAST
from tests.idioms.differences import differences, is_certain
from tests.idioms.idioms import all_idioms
from tests.idioms.run import Run
from tests.support.once import filled_once

RUNS = 3
"""A difference counts if each of this many runs has it."""

IN_CI = ("galera", "http-without-check", "numbered-cookies", "peers", "persist", "set-by-tool", "track", "tunnel")
"""One of each kind: a writer, no check, each way to stick, a tool, a tracking backend, and long sessions."""

INTENDED = tomllib.loads(Path(__file__).with_name("intended.toml").read_text(encoding="utf-8"))


@pytest.fixture(scope="session")
def programs(pytestconfig):
    def program_of(commit):
        return installed_in(filled_once(pytestconfig, f"release-{commit}", partial(install, commit))).program

    tested = os.environ.get("RELEASE")
    return program_of(os.environ.get("ORACLE") or LAST), program_of(tested) if tested else ()


def intended_for(idiom):
    if os.environ.get("RELEASE") or os.environ.get("ORACLE"):
        return set()
    return {line for each in INTENDED.get("difference", ()) for line in each["lines"].get(idiom.name, ())}


def marks_of(idiom):
    return () if idiom.name in IN_CI else pytest.mark.release


async def compare(idiom, folder, programs):
    """Both daemons run at once, so that a stall of the machine meets both."""
    async with asyncio.TaskGroup() as group:
        runs = [Run(idiom, folder / str(number), program) for number, program in enumerate(programs)]
        oracle, tested = [group.create_task(each.records()) for each in runs]
    for step in oracle.result():  # pytest shows this after a failure
        print(step, oracle.result()[step], tested.result()[step], sep="\n    ")  # noqa: T201
    return differences(oracle.result(), tested.result())


@pytest.mark.parametrize("idiom", [pytest.param(each, marks=marks_of(each)) for each in all_idioms()], ids=str)
def test_clients_get_what_the_last_release_gives_them(tmp_path, idiom, programs):
    intended = intended_for(idiom)
    surprises = None
    for number in range(RUNS):
        found = asyncio.run(compare(idiom, tmp_path / str(number), programs))
        unintended = {line for line in found if not any(fnmatchcase(line, each) for each in intended)}
        new = unintended | (set(filter(is_certain, intended)) - found.keys())
        surprises = new if surprises is None else surprises & new
        if not surprises:
            break
    lines = [f"{line} ({figures})" for line, figures in found.items() if line in surprises]
    lines += [f"{line} (intended, but not seen)" for line in sorted(surprises - found.keys())]
    assert not lines, "\n".join(("differences that have repeated:", *lines))


def test_each_intended_difference_has_its_reason_and_its_entry_in_the_changelog():
    changelog = (TREE / "CHANGELOG.md").read_text(encoding="utf-8")
    of_this_release = changelog.split("\n## ")[1]
    assert INTENDED["release"] == LAST
    for each in INTENDED.get("difference", ()):
        assert each["reason"]
        assert each["changelog"] in of_this_release
        assert each["lines"].keys() <= {idiom.name for idiom in all_idioms()}
