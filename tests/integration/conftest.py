"""All tests of the whole daemon share a clean environment, in which its processes start quickly."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.clean_environment import clean_environment


@pytest.fixture(scope="package", autouse=True)
def clean_start() -> Iterator[None]:
    """Hundreds of processes start in these tests."""
    with clean_environment():
        yield
