from tests.unit.settings.conftest import write  # noqa: F401  a fixture
