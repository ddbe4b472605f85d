"""The parts of `rosterd handover` that need no shared address."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from rosterd.cli import app
from rosterd.cli.setup.shared_address import HANDOVER, undone_if_stopped
from rosterd.errors import SetupRefused

INVALID_SETTINGS = 3


@pytest.mark.parametrize(
    ("cause", "error"), [(KeyboardInterrupt(), KeyboardInterrupt), (OSError("no network"), SetupRefused)]
)
def test_interrupted_handover_lets_the_balancer_take_the_address_again(
    tmp_path: Path, cause: BaseException, error: type[BaseException]
) -> None:
    file = tmp_path / HANDOVER
    file.parent.mkdir()
    file.touch()
    with pytest.raises(error), undone_if_stopped(tmp_path):
        raise cause
    assert not file.exists()


def test_invalid_settings_are_an_error_before_a_handover_starts(tmp_path: Path) -> None:
    done = CliRunner().invoke(app, ["handover", "--settings", str(tmp_path / "absent.toml")])
    assert done.exit_code == INVALID_SETTINGS, done.output
