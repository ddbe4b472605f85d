"""Histories keep the laws. `SEEDS` chooses the random ones, and `RELEASE` the commit of another daemon."""

import os
from functools import partial

import pytest

from testbed.releases import install, installed_in
from tests.histories.run import broken_laws
from tests.histories.steps import KNOWN_FAULTS, all_pairs, random_history
from tests.support.once import filled_once


def further_histories():
    first, _, last = (os.environ.get("SEEDS") or "1-12").partition("-")
    randoms = map(random_history, range(int(first), int(last or first) + 1))
    return [each for each in (*all_pairs(), *randoms) if each not in KNOWN_FAULTS.values()]


@pytest.fixture(scope="session")
def program(pytestconfig):
    if commit := os.environ.get("RELEASE"):
        return installed_in(filled_once(pytestconfig, f"release-{commit}", partial(install, commit))).program
    return ()


@pytest.mark.parametrize("history", KNOWN_FAULTS.values(), ids=str)
def test_history_of_a_known_fault(tmp_path, history, program):
    assert broken_laws(history, tmp_path, program) == []


@pytest.mark.release
@pytest.mark.parametrize("history", further_histories(), ids=str)
def test_further_history(tmp_path, history, program):
    assert broken_laws(history, tmp_path, program) == []
