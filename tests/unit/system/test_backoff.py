"""Waits between attempts."""

import random
from itertools import islice

from hypothesis import given
from hypothesis import strategies as st

from rosterd.system.timing import backoff


def test_waits_double_up_to_the_maximum() -> None:
    """There is no jitter here."""
    assert list(islice(backoff(0.2, 1.0, lambda: 0.0), 6)) == [0.2, 0.4, 0.8, 1.0, 1.0, 1.0]


def test_first_wait_does_not_exceed_the_maximum() -> None:
    assert next(backoff(5.0, 1.0, lambda: 0.0)) == 1.0


@given(st.integers(), st.floats(0.001, 10), st.floats(0.001, 1000))
def test_jitter_shortens_a_wait_by_at_most_half(seed: int, first: float, longest: float) -> None:
    plain = backoff(first, longest, lambda: 0.0)
    rng = random.Random(seed)  # noqa: S311  a seeded test
    for wait, step in zip(backoff(first, longest, rng.random), islice(plain, 50), strict=False):
        assert step / 2 <= wait <= step


def test_jitter_is_spread_over_half_of_a_wait() -> None:
    """Daemons that lost the same peer must not return at the same moment."""
    assert list(islice(backoff(1.0, 4.0, lambda: 0.5), 3)) == [0.75, 1.5, 3.0]
    assert next(backoff(1.0, 4.0, lambda: 1.0)) == 0.5


def test_number_of_waits_is_unlimited() -> None:
    """The computation must not overflow in a daemon that retries for a year."""
    assert next(islice(backoff(0.2, 10.0, lambda: 0.0), 100_000, None)) == 10.0
