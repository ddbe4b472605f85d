"""Commands compare a daemon's version by its numbers: as text, 0.10.0 comes before 0.4.0 and 0.9.0."""

import pytest

from rosterd import __version__
from rosterd.admin.client import _is_older as is_older_than_the_command


@pytest.mark.parametrize(("version", "is_older"), [("0.9.0", True), (__version__, False), ("100.0.0", False)])
def test_daemon_is_older_than_the_command(version, is_older):
    assert is_older_than_the_command(version) is is_older
