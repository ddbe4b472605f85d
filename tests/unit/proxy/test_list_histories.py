"""The laws of lists hold in the histories of known faults, and in a few random ones. `make simulate` has more."""

import pytest

from tests.simulation.lists.histories import has_lua_at, history_of, simulate
from tests.simulation.lists.known import KNOWN


@pytest.mark.parametrize("has_lua", [True, False])
@pytest.mark.parametrize("name", KNOWN)
def test_known_history(name, has_lua):
    broken, story = simulate(KNOWN[name], has_lua=has_lua)
    assert not broken, story


@pytest.mark.parametrize("seed", range(1, 5))
def test_random_history(seed):
    broken, story = simulate(history_of(seed), has_lua=has_lua_at(seed))
    assert not broken, story
