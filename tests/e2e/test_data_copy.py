"""The copy of `deploy --copy-data` on a real engine, which stands for both hosts. It needs no lab."""

import os
import shutil
import subprocess

import pytest

from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.planning.moves import Copy, Place
from rosterd_ctl.project.model import Project
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.transfer.data import copy_data
from testbed.containers.lab import needs_lab

pytestmark = [needs_lab, pytest.mark.usefixtures("images"), pytest.mark.stored_data]


@pytest.fixture
def copy(tmp_path, monkeypatch):
    """Return a function that copies `old` to `new`, both in `tmp_path`. A program `docker` there comes first."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with connect("") as engine:
        hosts = [Host("", engine, name, "", "", "rosterd-registrar") for name in ("web1", "web2")]
        places = Place("web1", str(tmp_path / "old")), Place("web2", str(tmp_path / "new"))
        yield lambda: copy_data(Project(f"copy{os.getpid()}", {}), [Copy(*places)], hosts)


def shell(folder, script):
    return subprocess.run(["sh", "-ec", script], cwd=folder, capture_output=True, text=True, check=True).stdout


def listing(folder):
    return sorted(shell(folder, r"find . -printf '%P %y %U:%G %m %n %l %Ts\n' ! -type d -printf '%P %s\n'").split("\n"))


def test_copy_is_exact_can_be_repeated_and_overwrites_nothing(tmp_path, copy):
    old, new = tmp_path / "old", tmp_path / "new"
    old.mkdir()
    shell(old, "mkdir -- -d empty; echo a >./-d/.a; ln ./-d/.a b; ln -s /gone c; mkfifo p; truncate -s 20M sparse")
    shell(old, "chown -hR 70:71 .; chmod 4711 b; chmod 2750 . ./-d; touch -d 2020-01-01 b")
    os.setxattr(old / "b", "user.kind", b"note")
    (new / "lost+found").mkdir(parents=True)
    copy()
    assert listing(new) == listing(old)
    assert os.getxattr(new / "b", "user.kind") == b"note"
    assert (new / "sparse").stat().st_blocks < 100
    copy()

    (new / "b").write_text("b\n")
    with pytest.raises(Refused, match="is not overwritten"):
        copy()
    assert (new / "b").read_text() == "b\n"


def test_single_file_is_copied_with_its_owner_and_mode(tmp_path, copy):
    shell(tmp_path, "echo rows >old; chown 70:71 old; chmod 640 old")
    copy()
    assert shell(tmp_path, "cat old new; stat -c '%u:%g %a' new; ls -A") == "rows\nrows\n70:71 640\nnew\nold\n"


@pytest.mark.parametrize("cut", ["head -c 100000", "gzip -d | head -c 1536 | gzip"])
def test_cut_copy_leaves_nothing_although_its_sender_succeeds(tmp_path, copy, cut):
    """Where the second cut ends, tar finds nothing wrong."""
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / "file").write_bytes(os.urandom(300_000))
    docker, wrapper = shutil.which("docker"), tmp_path / "docker"
    wrapper.write_text(f'#!/bin/sh\ncase "$*" in *"gzip -1"*) {docker} "$@" | {cut};; *) exec {docker} "$@";; esac\n')
    wrapper.chmod(0o755)
    with pytest.raises(CtlError, match="has failed"):
        copy()
    assert not list((tmp_path / "new").iterdir())
    wrapper.unlink()
    copy()
    assert listing(tmp_path / "new") == listing(tmp_path / "old")
