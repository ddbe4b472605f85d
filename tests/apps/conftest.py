"""The cluster of a test, and the table of results at the end of a run."""

import pytest

from testbed.haproxy_process import version_under_test
from tests.apps.applications import create_sites, install
from tests.apps.balancers import Cluster
from tests.apps.clients import failed
from tests.support.once import filled_once

ROW = "{:<20}{:<40}{:>14}{:>14}"


@pytest.fixture(scope="session")
def sites(pytestconfig):
    install()
    return filled_once(pytestconfig, "sites", create_sites)


@pytest.fixture
def cluster(tmp_path_factory, sites):
    # Not tmp_path: with a test's name in it, the path of a socket may be too long.
    with Cluster(tmp_path_factory.mktemp("apps"), sites) as cluster:
        cluster.rosterd.start()
        yield cluster


@pytest.fixture
def report(record_property):
    """Add a row to the table. A result is a list of samples, or a number."""

    def add(application, event, *results):
        cells = [f"{len(failed(one))} of {len(one)}" if isinstance(one, list) else str(one) for one in results]
        record_property("apps", (application.name, event, *cells))

    return add


def pytest_terminal_summary(terminalreporter):
    tests = terminalreporter.getreports("passed") + terminalreporter.getreports("failed")
    rows = [row for test in tests for name, row in test.user_properties if name == "apps"]
    if rows:
        terminalreporter.section("failed requests on HAProxy {}.{}".format(*version_under_test()))
        for row in [("application", "event", "rosterd", "control"), *sorted(rows, key=lambda row: row[0])]:
            terminalreporter.line(ROW.format(*row))
