"""After a failed test, the fixtures that its module shares are made anew.

A test that fails half-way may leave an agent killed or a file edited. The tests after it would then fail for no reason
of their own. No test may therefore depend on an earlier one.
"""

import pytest


class SharedFixtures:
    """A plugin of pytest."""

    def __init__(self):
        self._requests = {}
        self._has_failed = False

    def pytest_fixture_setup(self, fixturedef, request):
        if fixturedef.scope == "module":
            self._requests[fixturedef] = request

    def pytest_fixture_post_finalizer(self, fixturedef):
        self._requests.pop(fixturedef, None)

    def pytest_runtest_makereport(self, call):
        if call.excinfo is not None and not call.excinfo.errisinstance((pytest.skip.Exception, pytest.xfail.Exception)):
            self._has_failed = True

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self):
        has_failed, self._has_failed = self._has_failed, False
        while has_failed and self._requests:
            fixturedef, request = self._requests.popitem()  # the newest first
            fixturedef.finish(request)
