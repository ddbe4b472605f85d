from functools import partial

import pytest

from testbed.releases import installed_in
from tests.compat.releases import LAST, install
from tests.support.clean_environment import clean_environment
from tests.support.once import filled_once


@pytest.fixture(scope="package", autouse=True)
def clean_start():
    with clean_environment():
        yield


@pytest.fixture(scope="session")
def installed(pytestconfig):
    """Returns the release of a commit, which is installed and compiled once for all workers."""
    return lambda commit: installed_in(filled_once(pytestconfig, f"release-{commit}", partial(install, commit)))


@pytest.fixture
def commit():
    return LAST


@pytest.fixture
def release(installed, commit):
    return installed(commit)
