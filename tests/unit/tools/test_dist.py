"""The sources of a release."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tools.deb import set_aside_others
from tools.dist import uncommitted


def test_uncommitted_files_are_found(tmp_path: Path) -> None:
    """A release built from them could not be built again."""
    assert uncommitted(tmp_path) == ""
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    assert uncommitted(tmp_path) == ""
    (tmp_path / "new.py").touch()
    assert uncommitted(tmp_path) == "?? new.py\n"


def test_pattern_of_the_manual_finds_only_the_new_package(tmp_path: Path) -> None:
    old, new = tmp_path / "rosterd_0.9.0_amd64.deb", tmp_path / "rosterd_0.10.0_amd64.deb"
    old.write_text("old")
    new.write_text("new")
    assert [each.read_text() for each in set_aside_others([new])] == ["old"]
    assert list(tmp_path.glob("rosterd_*.deb")) == [new]
