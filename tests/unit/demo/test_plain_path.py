import tempfile
from pathlib import Path

import pytest

from compose.commands import ClusterError
from demo.local.plain_path import plain


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory for temporary files, with a plain path."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return tmp_path


def test_plain_path_is_unchanged(folder: Path) -> None:
    """No link is created."""
    assert plain(Path("/srv/rosterd-1.0/.run/web_1")) == Path("/srv/rosterd-1.0/.run/web_1")
    assert list(folder.iterdir()) == []


@pytest.mark.parametrize("name", ["a clone", "clöne", "50%", "a,b", "it's"])
def test_other_path_is_replaced_by_a_plain_link(folder: Path, name: str) -> None:
    """The link is the same each time, in a directory that only this user can access."""
    target = folder / name
    target.mkdir()
    (target / "file").touch()
    link = plain(target)
    assert link == plain(target)
    assert link.resolve() == target
    assert (link / "file").exists()
    assert plain(link) == link
    assert link.parent.stat().st_mode & 0o777 == 0o700


def test_directory_of_links_that_others_can_write_is_refused(folder: Path) -> None:
    """Another user could replace a link there."""
    plain(folder / "a clone").parent.chmod(0o777)
    with pytest.raises(ClusterError, match="is not a folder of this user alone; remove it, or set TMPDIR"):
        plain(folder / "b clone")
