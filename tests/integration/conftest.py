"""All tests of the whole daemon share a clean environment, in which its processes start quickly."""

from collections.abc import Iterator

import pytest

from testbed.balancer import Balancer
from tests.support.clean_environment import clean_environment


@pytest.fixture(scope="package", autouse=True)
def clean_start() -> Iterator[None]:
    """Hundreds of processes start in these tests."""
    with clean_environment():
        yield


@pytest.fixture(scope="package", autouse=True)
def patient_daemons() -> Iterator[None]:
    """No agent and no HAProxy hangs beside a daemon here, so a timeout could only end for a stall of the machine."""
    settings = {
        "serf": {"request_timeout_s": 30},
        "proxy": {"socket_timeout_s": 15, "validate_timeout_s": 60, "reload_timeout_s": 60},
    }
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Balancer, "suite_settings", settings)
        yield
