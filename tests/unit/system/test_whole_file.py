"""Files that are replaced in one step."""

import os
import stat
from pathlib import Path

import pytest

from rosterd.system.files import Rights, replace_file


def test_file_is_private_unless_it_gets_another_mode(tmp_path: Path) -> None:
    secret, public = tmp_path / "secret", tmp_path / "public"
    replace_file(secret, b"1")
    replace_file(public, b"2", Rights(0o644, (os.getuid(), os.getgid())))
    assert (secret.read_bytes(), secret.stat().st_mode & 0o777) == (b"1", 0o600)
    assert (public.read_bytes(), public.stat().st_mode & 0o777) == (b"2", 0o644)


def test_old_file_stays_if_the_new_one_cannot_replace_it(tmp_path: Path) -> None:
    """The new file is removed then. One that remains after a crash is overwritten."""
    target = tmp_path / "file"
    (target / "inside").mkdir(parents=True)
    (tmp_path / ".file.new").write_text("left")
    with pytest.raises(OSError, match="directory"):
        replace_file(target, b"new")
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


def test_new_file_survives_a_power_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its content is on the disk before it gets its name, and its name before the caller continues."""
    target, flushed, flush = tmp_path / "file", list[tuple[bool, bool]](), os.fsync

    def note(descriptor: int) -> None:
        flushed.append((stat.S_ISDIR(os.fstat(descriptor).st_mode), target.exists()))
        flush(descriptor)

    monkeypatch.setattr(os, "fsync", note)
    replace_file(target, b"new")
    assert flushed == [(False, False), (True, True)]


def test_link_in_the_place_of_the_new_file_is_not_followed(tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.write_text("stays")
    (tmp_path / ".file.new").symlink_to(other)
    replace_file(tmp_path / "file", b"new")
    assert (other.read_text(), (tmp_path / "file").read_text()) == ("stays", "new")
