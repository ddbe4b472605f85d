"""A fixture for the suites whose tests turn on each feature that they are about."""

import pytest

from testbed.balancer import Balancer

FEATURES_OFF = {
    "serf": {"missing_warning_s": 0},
    "proxy": {
        "last_server_grace_s": 0,
        "unrouted": "first_service",
        "deploy_fallback": False,
        "check_after_401": "request",
        "watch_all": False,
    },
    "reload": {"on_worker_limit": "wait", "watch_files": False},
}


@pytest.fixture(scope="package", autouse=True)
def features_off():
    """The integration tests, the examples and the stock applications run with the defaults."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Balancer, "suite_settings", FEATURES_OFF)
        yield
