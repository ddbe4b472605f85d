"""The fixtures of all tests of faults."""

from tests.support.features_off import features_off  # noqa: F401  a fixture
