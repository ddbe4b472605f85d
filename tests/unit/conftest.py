"""Rules for the unit tests: how much hypothesis tries, a clean environment, and the clock of coroutines.

Each run tries the same examples. `--hypothesis-profile ci` tries ten times as many, and `--hypothesis-profile random`
as many new ones.

A failure of hypothesis prints a line `@reproduce_failure(...)` that repeats it anywhere.
"""

import inspect
from collections.abc import AsyncIterator, Iterator

import pytest
from hypothesis import HealthCheck, settings

from tests.support.clean_environment import clean_environment
from tests.unit.idle_clock import IdleClock, idle_time

# No deadline: what takes long on a busy machine is not wrong.
settings.register_profile(
    "unit",
    max_examples=10,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=True,
    print_blob=True,
)
settings.register_profile("ci", settings.get_profile("unit"), max_examples=100)
settings.register_profile("random", settings.get_profile("ci"), derandomize=False)
settings.load_profile("unit")


@pytest.fixture(scope="session", autouse=True)
def no_settings_from_outside() -> Iterator[None]:
    """Take away what a person's shell says to rosterd."""
    with clean_environment():
        yield


@pytest.fixture
async def idle_clock() -> AsyncIterator[IdleClock]:
    """The clock of the test, which it may move."""
    with idle_time() as clock:
        yield clock


@pytest.fixture
def real_clock() -> None:
    """Keep the real clock, for a coroutine whose work has to take time."""


@pytest.fixture(autouse=True)
def no_race_with_deadlines(request: pytest.FixtureRequest) -> None:
    """Give each coroutine the idle clock: on a busy machine, it would miss the product's deadlines."""
    if inspect.iscoroutinefunction(request.function) and "real_clock" not in request.fixturenames:
        request.getfixturevalue("idle_clock")
