"""The sources of a release."""

import subprocess
from pathlib import Path

from tools.dist import uncommitted


def test_uncommitted_files_are_found(tmp_path: Path) -> None:
    """A release built from them could not be built again."""
    assert uncommitted(tmp_path) == ""
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    assert uncommitted(tmp_path) == ""
    (tmp_path / "new.py").touch()
    assert uncommitted(tmp_path) == "?? new.py\n"
