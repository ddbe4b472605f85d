"""A settings file, and the environment."""

from pathlib import Path

import pytest

from tests.support.settings_files import Set, Write


@pytest.fixture
def write(tmp_path: Path) -> Write:
    """Return a function that writes a settings file."""

    def write(text: str) -> Path:
        path = tmp_path / "rosterd.toml"
        path.unlink(missing_ok=True)  # ext4 writes a file to the disk at once if it is overwritten
        path.write_text(text, encoding="utf-8")
        return path

    return write


@pytest.fixture
def set_variable(monkeypatch: pytest.MonkeyPatch) -> Set:
    """Return a function that sets a variable of the environment."""
    return monkeypatch.setenv
