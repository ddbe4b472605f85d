"""When to act: quiet time, maximum delay and minimum interval, singly and together."""

from collections.abc import Sequence
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.reconcile.debounce import Debounce, DebounceTimes


def fires(pace: DebounceTimes, touches: Sequence[float]) -> list[float]:
    """Return the times of the actions of a caller that acts as soon as an action is due."""
    debounce = Debounce(pace)
    fired: list[float] = []

    def fire_before(end: float) -> None:
        while (due := debounce.due_at) is not None and due < end:
            debounce.fired(due)
            fired.append(due)

    for touch in touches:
        fire_before(touch)
        debounce.request(touch)
    fire_before(float("inf"))
    return fired


@pytest.mark.parametrize(
    ("pace", "touches", "expected"),
    [
        pytest.param(DebounceTimes(200, 1000, 0), [0], [200], id="one change"),
        pytest.param(DebounceTimes(200, 1000, 0), [0, 150, 300], [500], id="each change restarts the quiet time"),
        pytest.param(
            DebounceTimes(200, 250, 0), [0, 150, 300], [250, 500], id="the maximum delay limits the quiet time"
        ),
        pytest.param(
            DebounceTimes(200, 1000, 0), range(0, 3100, 100), [1000, 2100, 3200], id="changes without a pause"
        ),
        pytest.param(DebounceTimes(0, 0, 0), [0, 150, 300], [0, 150, 300], id="no delay at all"),
        pytest.param(DebounceTimes(0, 1000, 0), [0, 150, 300], [0, 150, 300], id="no quiet time"),
        pytest.param(DebounceTimes(500, 0, 0), [0, 150], [0, 150], id="no maximum delay"),
        pytest.param(
            DebounceTimes(200, 1000, 2000), [0, 500, 1000], [200, 2200], id="a minimum interval, from the action on"
        ),
        pytest.param(DebounceTimes(200, 1000, 2000), [0, 5000], [200, 5200], id="the minimum interval is over"),
        pytest.param(
            DebounceTimes(0, 0, 1000),
            [0, 100, 200, 3000],
            [0, 1000, 3000],
            id="a minimum interval without a quiet time",
        ),
    ],
)
def test_action_is_taken_at_the_expected_times(
    pace: DebounceTimes, touches: Sequence[float], expected: list[float]
) -> None:
    """The times are milliseconds here, so that all sums are exact. The computation does not depend on the unit."""
    assert fires(pace, touches) == expected


PACE = DebounceTimes(debounce_s=0.2, max_delay_s=1.0, min_interval_s=2.0)


class TestDue:
    """Whether an action is due."""

    def test_no_action_is_due_without_a_request(self) -> None:
        """The caller has no deadline then."""
        debounce = Debounce(PACE)
        assert debounce.due_at is None
        assert not debounce.is_due(1e9)

    def test_action_stays_due_until_it_is_taken(self) -> None:
        """The caller may be late."""
        debounce = Debounce(PACE)
        debounce.request(10.0)
        assert debounce.due_at == 10.2
        assert not debounce.is_due(10.19)
        assert debounce.is_due(10.2)
        assert debounce.is_due(99.0)

    def test_no_action_is_due_after_the_last_one(self) -> None:
        """The next request begins another wait."""
        debounce = Debounce(PACE)
        debounce.request(0)
        debounce.fired(0.2)
        assert debounce.due_at is None

    def test_cancelled_request_is_not_due(self) -> None:
        """It does not begin a minimum interval, because no action was taken."""
        debounce = Debounce(PACE)
        debounce.request(0)
        debounce.cancel()
        assert debounce.due_at is None
        debounce.request(0.1)
        assert debounce.due_at == pytest.approx(0.3)

    def test_minimum_interval_counts_after_a_cancelled_request(self) -> None:
        """It counts from the last action."""
        debounce = Debounce(PACE)
        debounce.request(0)
        debounce.fired(0.2)
        debounce.cancel()
        debounce.request(0.3)
        assert debounce.due_at == 2.2

    def test_new_times_apply_to_a_waiting_request(self) -> None:
        """Settings may be edited at any moment."""
        debounce = Debounce(PACE)
        debounce.request(0)
        debounce.pace = DebounceTimes(0.5, 1.0, 0)
        assert debounce.due_at == 0.5


class TestRequestNow:
    """The first complete state is never debounced."""

    def test_request_to_act_now_is_due_at_once(self) -> None:
        """It has no quiet time."""
        debounce = Debounce(PACE)
        debounce.request_now(5.0)
        assert debounce.is_due(5.0)

    def test_request_to_act_now_ends_the_wait_of_an_earlier_request(self) -> None:
        """Later requests do not prolong it."""
        debounce = Debounce(PACE)
        debounce.request(5.0)
        debounce.request_now(5.1)
        debounce.request(5.15)
        assert debounce.is_due(5.15)

    def test_request_to_act_now_counts_once(self) -> None:
        """After the action, changes are debounced again."""
        debounce = Debounce(PACE)
        debounce.request_now(5.0)
        debounce.fired(5.0)
        debounce.request(100.0)
        assert debounce.due_at == 100.2

    def test_cancelled_request_to_act_now_is_forgotten(self) -> None:
        """The next request has its usual quiet time."""
        debounce = Debounce(PACE)
        debounce.request_now(5.0)
        debounce.cancel()
        debounce.request(6.0)
        assert debounce.due_at == 6.2

    def test_request_to_act_now_ignores_the_minimum_interval(self) -> None:
        """It is used to restore the last good configuration after a failed reload, which has to be fast."""
        debounce = Debounce(PACE)
        debounce.request(0)
        debounce.fired(0.2)
        debounce.request_now(0.5)
        assert debounce.due_at == 0.5


milliseconds = st.integers(0, 5000)


@given(
    st.builds(DebounceTimes, milliseconds, milliseconds, milliseconds), st.lists(milliseconds, max_size=20).map(sorted)
)
def test_action_follows_each_change_within_the_limits(pace: DebounceTimes, touches: list[int]) -> None:
    """This is the larger one of maximum delay and minimum interval, and actions keep the minimum interval."""
    fired = fires(pace, touches)
    assert len(fired) <= len(touches)
    assert all(later - earlier >= pace.min_interval_s for earlier, later in pairwise(fired))
    for touch in touches:
        served = min(when for when in fired if when >= touch)
        assert served <= touch + max(pace.max_delay_s, pace.min_interval_s)
