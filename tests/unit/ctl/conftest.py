import pytest

from rosterd_ctl.hints import Invocation, set_invocation
from tests.unit.ctl.copying import copying_world  # noqa: F401  a fixture


@pytest.fixture(autouse=True)
def _own_command_line():
    """A test that runs a command in this process must not leave its options in the hints of the next test."""
    yield
    set_invocation(Invocation())
