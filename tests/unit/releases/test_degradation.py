"""The rule by which a service is degraded."""

import random
from collections.abc import Iterable

import pytest
from pydantic import ValidationError

from rosterd.model.counters import Sample
from rosterd.releases.degradation import NO_ERRORS, errors_after
from rosterd.services.spec import DEFAULT_DEGRADED_RATIO, ServiceSettings

IDLE = (0, 0)


def verdicts(samples: Iterable[tuple[int, int]], limit: float = DEFAULT_DEGRADED_RATIO) -> str:
    """Return `x` for each (requests, errors) of 10 s after which the service is degraded, and `.` for the others."""
    state, found = NO_ERRORS, ""
    for number, (requests, errors) in enumerate(samples):
        state = errors_after(state, Sample(requests, errors), limit, number * 10.0)
        found += "x" if state.is_degraded else "."
    return found


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        pytest.param([IDLE, (1, 1), IDLE], "...", id="one failure on an idle service"),
        pytest.param([(1, 1), IDLE, IDLE] * 6, "." * 18, id="failures that are far apart"),
        pytest.param([(2, 2)] * 3, "..x", id="a quiet service that fails"),
        pytest.param([(9000, 1)] * 5 + [(200, 160)], ".....x", id="earlier successes hide nothing"),
        pytest.param([(200, 200), (200, 0), (20, 1)], "x..", id="a busy service recovers at once and for good"),
        pytest.param([(20, 20), *[IDLE] * 6], "xxxxxx.", id="requests stop"),
        pytest.param([(20, 20), (1, 0)], "xx", id="one success is no recovery"),
        pytest.param([(200, 11), (200, 40), (200, 11), (200, 9), (200, 2)], ".xxx.", id="near the limit"),
        pytest.param([(50, 0), IDLE, (0, 50)], "..x", id="timeouts come later"),
    ],
)
def test_verdicts(samples: list[tuple[int, int]], expected: str) -> None:
    assert verdicts(samples) == expected


def test_limit_can_be_raised_and_turned_off() -> None:
    samples = [(200, 60), (200, 200)]
    assert [verdicts(samples, limit) for limit in (0.05, 0.5, 0)] == ["xx", ".x", ".."]


@pytest.mark.parametrize("requests", [10, 200])
def test_background_errors_of_one_percent_cause_no_alarm_in_an_hour(requests: int) -> None:
    rng = random.Random(1)  # noqa: S311  seeded
    assert "x" not in verdicts((requests, sum(rng.random() < 0.01 for _ in range(requests))) for _ in range(360))


@pytest.mark.parametrize("keys", [{"degraded_ratio": 5}, {"degraded_ratio": 0.2, "mode": "tcp", "bind": ":5432"}])
def test_limit_that_cannot_apply_is_refused(keys: dict[str, object]) -> None:
    with pytest.raises(ValidationError, match="degraded_ratio"):
        ServiceSettings.model_validate({"name": "shop", **keys})
