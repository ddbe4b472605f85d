from functools import cache

import pytest

from tests.compat.releases import COMMITS, install
from tests.support.clean_environment import clean_environment


@pytest.fixture(scope="session", autouse=True)
def clean_start():
    with clean_environment():
        yield


@pytest.fixture(scope="session")
def installed(tmp_path_factory):
    """Returns the release of a commit, which is installed once."""
    return cache(lambda commit: install(commit, tmp_path_factory.mktemp("release")))


@pytest.fixture(params=COMMITS)
def commit(request):
    return request.param


@pytest.fixture
def release(installed, commit):
    return installed(commit)
