"""The node's writer of whole files."""

import errno
import os
import stat
from pathlib import Path

import pytest

from rosterd_node import serf_snapshot
from rosterd_node.files import write_durably
from rosterd_node.hosts import config
from rosterd_node.member import machine
from rosterd_node.member.membership import File
from rosterd_node.serf_agent import write_private

WRITERS = {
    "join": (lambda path: machine.write([File(path, "new")]), 0o644),
    "agent": (lambda path: write_private(path, "new"), 0o600),
    "snapshot": (lambda path: serf_snapshot.renew(path, {"new": "10.0.0.1:7946"}), 0o600),
    "host": (lambda path: config.store(path, {"new": 1}), 0o600),
}


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "keyring"
    path.write_text("old")
    return path


@pytest.mark.parametrize(("write", "mode"), WRITERS.values(), ids=WRITERS)
def test_text_is_flushed_before_the_rename_and_the_folder_after_it(file, monkeypatch, write, mode):
    flushes = []

    def fsync(descriptor):
        flushed = Path(f"/proc/self/fd/{descriptor}")
        flushes.append(("folder" if flushed.samefile(file.parent) else flushed.read_text(), file.read_text()))

    monkeypatch.setattr(os, "fsync", fsync)
    write(file)
    new = file.read_text()
    assert "new" in new
    assert flushes == [(new, "old"), ("folder", new)]
    assert stat.S_IMODE(file.stat().st_mode) == mode


def test_failed_write_leaves_only_the_old_file(file, monkeypatch):
    def fsync(_):
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(OSError, match="full"):
        write_durably(file, "new")
    assert [each.read_text() for each in file.parent.iterdir()] == ["old"]


def test_file_system_need_not_flush_folders(file, monkeypatch):
    def fsync(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "unsupported")

    monkeypatch.setattr(os, "fsync", fsync)
    write_durably(file, "new")
    assert file.read_text() == "new"


def test_link_in_place_of_the_candidate_is_not_followed(file):
    tags = file.with_name("tags")
    file.with_name(".tags.new").symlink_to(file)
    write_durably(tags, "new")
    assert (file.read_text(), tags.read_text()) == ("old", "new")
