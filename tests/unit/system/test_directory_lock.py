"""The lock on a directory."""

from pathlib import Path

import pytest

from rosterd.system.files import directory_locked


def test_second_lock_is_refused_until_the_first_one_ends(tmp_path: Path) -> None:
    with directory_locked(tmp_path):
        with pytest.raises(BlockingIOError), directory_locked(tmp_path):
            pass
        assert list(tmp_path.iterdir()) == []
    with directory_locked(tmp_path):
        pass


def test_directory_that_is_missing_needs_no_lock(tmp_path: Path) -> None:
    with directory_locked(tmp_path / "missing"):
        pass
