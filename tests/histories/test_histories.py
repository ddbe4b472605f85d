"""The histories of known faults keep the laws. `make histories` runs all the others."""

import pytest

from tests.histories.run import broken_laws
from tests.histories.steps import KNOWN_FAULTS


@pytest.mark.parametrize("history", KNOWN_FAULTS.values(), ids=str)
def test_history_keeps_the_laws(tmp_path, history):
    assert broken_laws(history, tmp_path) == []
