"""Common instants for periodic work."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.system.event_loop import TICK_S, next_time


def test_work_of_different_parts_is_due_at_the_same_instants() -> None:
    assert [next_time(now, 1.0) for now in (7.0, 7.02, 7.4, 7.97)] == [8.0] * 4
    assert next_time(7.02, 2.0) == next_time(8.3, 1.0) == 9.0


def test_timer_that_fires_early_does_not_repeat_its_work() -> None:
    assert next_time(8.0 - 1e-9, 1.0) == 9.0


def test_interval_without_a_common_instant_is_kept() -> None:
    assert next_time(7.4, 0.25) == pytest.approx(7.65)


@given(st.floats(0.0, 1e6), st.floats(0.001, 100.0))
def test_work_is_never_late(now: float, interval_s: float) -> None:
    """It is not done twice in one instant either."""
    due_at = next_time(now, interval_s)
    assert now < due_at <= now + interval_s + 0.02
    assert due_at == now + interval_s or due_at % TICK_S == 0.0
