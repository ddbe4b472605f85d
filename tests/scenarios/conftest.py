from tests.integration.conftest import clean_start  # noqa: F401  a fixture
