"""Snapshots of real folders, with a power cut at each step."""

import contextlib
import os
import shutil
import subprocess
from itertools import count
from types import SimpleNamespace

import pytest

from rosterd_node.lock.snapshots import (
    BEFORE_RELEASE,
    BEFORE_RESTORE,
    OF_FAILED_RELEASE,
    SPARE_BYTES,
    Label,
    Store,
)

RELEASE, FAILED, ASIDE = (Label("web", reason, 1) for reason in (BEFORE_RELEASE, OF_FAILED_RELEASE, BEFORE_RESTORE))


class PowerCut(BaseException):
    pass


class Disk:
    """The power fails after `steps_left` calls to the system. Copied files then lose what was not flushed."""

    def __init__(self, monkeypatch):
        self.steps_left, self.is_full, self._unflushed, self._real_run = -1, False, [], subprocess.run
        monkeypatch.setattr(subprocess, "run", self._counted(self._run))
        monkeypatch.setattr(os, "fsync", self._counted(lambda _descriptor: None))
        for name in ("mkdir", "rename", "replace", "unlink"):
            monkeypatch.setattr(os, name, self._counted(getattr(os, name)))

    def survives(self, steps, action, *arguments):
        self.steps_left = steps
        with contextlib.suppress(PowerCut):
            action(*arguments)
        has_survived, self.steps_left = self.steps_left > 0, -1
        return has_survived

    def _counted(self, call):
        def step(*arguments, **options):
            result = call(*arguments, **options)
            self.steps_left -= 1
            if self.steps_left == 0:
                while self._unflushed:
                    with self._unflushed.pop()[1] as file:
                        file.truncate(0)
                raise PowerCut
            return result

        return step

    def _run(self, command, **options):
        program, *_, target = command
        if program == "sync":  # as if each mount had a file system of its own
            for path, file in self._unflushed:
                if path.is_relative_to(target):
                    file.close()
            self._unflushed = [(path, file) for path, file in self._unflushed if not file.closed]
            return subprocess.CompletedProcess(command, 0)
        done = self._real_run(command, **options)
        if program == "cp" and self.is_full:
            return subprocess.CompletedProcess(command, 1, "", "No space left on device")
        if program == "cp":
            self._unflushed += ((path, path.open("ab")) for path in tree(target) if path.is_file())
        return done


class Site:
    """It has a folder and a single file."""

    def __init__(self, root):
        self.data, self.file, self.folder = root / "data", root / "file", root / "snapshots"
        self.data.mkdir(parents=True)
        self.folder.mkdir()
        self.store = Store(self.folder, {"data": self.data, "/file": self.file})

    def write(self, text):
        for path in (self.data / "db", self.data / f".{text}", self.file):
            path.write_text(text)
        return self.live()

    def live(self):
        return described(self.data), described(self.file)

    def saved(self):
        folders = (self.folder / str(copy.number) for copy in self.store.copies())
        return [(described(folder / "0"), described(folder / "1")) for folder in folders]


def tree(root):
    return [root, *root.rglob("*")]


def described(root):
    facts = {}
    for path in tree(root):
        status = path.lstat()
        content = path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes()
        owner = status.st_uid, status.st_gid
        facts[path.relative_to(root)] = content, owner, status.st_mode, status.st_nlink, status.st_mtime_ns
    return facts


@pytest.fixture(autouse=True)
def disk(monkeypatch):
    return Disk(monkeypatch)


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


def test_owners_modes_links_and_holes_survive(site, tmp_path):
    site.write("old")
    (site.data / "hard").hardlink_to(site.data / "db")
    (site.data / "dangling").symlink_to("/nowhere")
    os.mkfifo(site.data / "pipe")
    with (site.data / "sparse").open("wb") as file:
        file.truncate(4_000_000)
    for path in (site.data, site.data / "db", site.file):
        if os.geteuid() == 0:
            os.chown(path, 1234, 5678)
        path.chmod(0o2750)
    old, inodes = site.live(), (site.data.stat().st_ino, site.file.stat().st_ino)
    site.store.take(RELEASE)

    site.data.chmod(0o777)
    (site.data / "outside").symlink_to(tmp_path)
    new = site.write("newer")
    site.store.restore(1, ASIDE)

    assert (site.live(), site.saved()) == (old, [old, new])
    assert (site.data / "sparse").stat().st_blocks < 100
    assert (site.data.stat().st_ino, site.file.stat().st_ino) == inodes


def test_a_power_cut_during_a_snapshot_leaves_only_whole_ones(tmp_path, disk):
    for step in count(1):
        site = Site(tmp_path / str(step))
        old = site.write("old")
        site.store.take(FAILED)
        new = site.write("new")
        if disk.survives(step, site.store.take, FAILED):
            break
        site.store.finish()
        assert site.live() == new
        assert site.saved() in ([old], [old, new], [new])
        site.store.take(FAILED)
        assert (site.saved(), len(list(site.folder.iterdir()))) == ([new], 1)
    assert step > 10


def test_a_power_cut_during_a_restore_leaves_one_version_in_use_and_loses_neither(tmp_path, disk):
    for step in count(1):
        site = Site(tmp_path / str(step))
        old = site.write("old")
        site.store.take(RELEASE)
        new = site.write("new")
        if disk.survives(step, site.store.restore, 1, ASIDE):
            break
        disk.survives(3, site.store.finish)  # and another one, after the boot
        site.store.finish()
        assert (site.live(), site.saved()) in ((new, [old]), (new, [old, new]), (old, [old, new]))
        later = site.write("later")
        site.store.finish()
        assert site.live() == later
    assert step > 20


def test_releases_do_not_push_out_what_was_set_aside_or_is_another_sites(site):
    site.write("old")
    site.store.take(Label("blog", BEFORE_RELEASE, 1))
    site.store.restore(1, ASIDE)
    for _ in range(4):
        site.store.take(RELEASE)
    assert [copy.number for copy in site.store.copies()] == [1, 2, 4, 5, 6]


def test_no_restore_begins_that_cannot_end(site, disk, monkeypatch):
    site.write("old")
    site.store.take(RELEASE)
    new = site.write("new")
    disk.is_full = True
    with pytest.raises(OSError, match="No space"):
        site.store.restore(1, ASIDE)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=SPARE_BYTES + 1))
    for action in (site.store.require_room, lambda: site.store.restore(1, ASIDE)):
        with pytest.raises(OSError, match="make room"):
            action()
    (site.folder / "1/1").unlink()
    with pytest.raises(FileNotFoundError):
        site.store.restore(1, ASIDE)
    assert (site.live(), list(site.folder.iterdir())) == (new, [site.folder / "1"])
