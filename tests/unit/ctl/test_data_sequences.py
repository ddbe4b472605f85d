"""No command loses a write or misleads it. `make simulate` runs many more sequences."""

import pytest

from tests.simulation.releases.data_sequences import DataSequence
from tests.simulation.releases.sequences import violation


@pytest.mark.parametrize("seed", [2, 3, 4])
def test_a_sequence_of_commands_and_accidents_keeps_each_write(seed):
    if broken := violation(seed, DataSequence):
        pytest.fail(broken)
