"""Rules for the tests that render in a process."""

from collections.abc import Iterator

import pytest

from rosterd.config.rendering import render_child
from tests.support.waiting import WITHIN_S


@pytest.fixture(scope="module", autouse=True)
def patience_with_the_process() -> Iterator[None]:
    """Wait for the exit code of a killed process, however busy the machine is. The idle clock does not reach there."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(render_child, "END_WITHIN_S", WITHIN_S)
        patch.setattr(render_child, "SEND_WITHIN_S", WITHIN_S)
        yield
