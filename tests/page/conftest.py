"""One Chromium for all tests of the page, and pages with given data."""

from collections.abc import Iterator

import pytest

from testbed.browser import Browser, browser
from tests.page.scenes import balancers, quiet
from tests.page.stage import Stage, staged


@pytest.fixture(scope="session")
def running_browser() -> Iterator[Browser]:
    """One Chromium for all tests, since its start is slow."""
    with browser() as chromium:
        yield chromium


@pytest.fixture
def chromium(running_browser: Browser) -> Iterator[Browser]:
    """The browser, with an empty page before and after the test."""
    yield running_browser
    running_browser.leave()


@pytest.fixture
def stage(chromium: Browser) -> Iterator[Stage]:
    """The page of a balancer without problems, which the test changes. The browser leaves it before it ends."""
    with staged(Stage(quiet(), balancers=balancers())) as stage:
        yield stage
        chromium.leave()
