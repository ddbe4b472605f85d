from tests.integration.conftest import clean_start  # noqa: F401  a fixture
from tests.support.features_off import features_off  # noqa: F401  a fixture
