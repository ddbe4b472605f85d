"""The interval at which agents compare their member tables."""

import pytest

from rosterd.serf.seeds import pause_s


@pytest.mark.parametrize(
    ("members", "intervals"), [(0, 1), (1, 1), (32, 1), (33, 2), (64, 2), (65, 3), (1_000, 6), (10_000, 10)]
)
def test_interval_grows_with_the_cluster(members: int, intervals: int) -> None:
    """There is one interval more for each doubling above 32 members."""
    assert pause_s(10.0, members) == 10.0 * intervals
