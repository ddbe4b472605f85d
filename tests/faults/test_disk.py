"""A disk that is full or read-only, and missing files: servers are still changed over the runtime socket."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed.balancer import Balancer

SIZE = "256k"


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A small disk for one test."""
    if os.geteuid() != 0:
        pytest.skip("needs root to mount a small disk")
    place = tmp_path / "disk"
    place.mkdir()
    mount("-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", str(place))
    try:
        yield place
    finally:
        subprocess.run(["umount", str(place)], check=True, timeout=60)


def mount(*arguments: str) -> None:
    """Run `mount`."""
    subprocess.run(["mount", *arguments], check=True, timeout=60)


def on_disk(directory: Path, disk: Path) -> Balancer:
    """Return a balancer with its configuration and state on the disk."""
    balancer = Balancer(directory)
    balancer.haproxy.config = disk / "haproxy.cfg"
    balancer.settings["proxy"] |= {"config_file": str(disk / "haproxy.cfg"), "state_dir": str(disk)}
    balancer.write_settings()
    return balancer


def file_error(balancer: Balancer) -> str:
    """Return the error of the last action in the status."""
    status: dict[str, Any] = balancer.daemon.status()
    return str(status["action_error"])


def fill(disk: Path) -> Path:
    """Fill the disk completely, and return the file that fills it."""
    filler = disk / "filler"
    with filler.open("wb", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(4096))
    return filler


def test_servers_are_added_on_a_full_disk_and_the_file_is_written_later(tmp_path: Path, disk: Path) -> None:
    """The status has the error until there is free space again."""
    with on_disk(tmp_path, disk) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        filler = fill(disk)
        with balancer.traffic():
            second = balancer.add_web()
            balancer.until(lambda: second.address in balancer.answering(), "the newcomer to answer")
            balancer.until(lambda: "the disk is full" in file_error(balancer), "the daemon to say so")
            filler.unlink()
            balancer.wait_served(first, second)
        balancer.until(lambda: file_error(balancer) == "", "the error to be over")
        assert second.name in balancer.haproxy.config.read_text()
        assert balancer.daemon.status()["reloads"] == 0


def test_servers_are_added_on_a_read_only_disk_and_the_file_is_written_later(tmp_path: Path, disk: Path) -> None:
    """Linux remounts a disk read-only after errors."""
    with on_disk(tmp_path, disk) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        mount("-o", "remount,ro", str(disk))
        with balancer.traffic():
            second = balancer.add_web()
            balancer.until(lambda: second.address in balancer.answering(), "the newcomer to answer")
            balancer.until(lambda: "read-only" in file_error(balancer), "the daemon to say so")
            mount("-o", "remount,rw", str(disk))
            balancer.wait_served(first, second)
        balancer.until(lambda: file_error(balancer) == "", "the error to be over")
        assert second.name in balancer.haproxy.config.read_text()


def test_daemon_works_although_its_log_is_on_a_full_disk(tmp_path: Path, disk: Path) -> None:
    """Only log lines are lost."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        assert balancer.daemon.end() == 0
        (disk / "rosterd.log").touch()
        log = tmp_path / "rosterd.log"
        log.unlink()
        log.symlink_to(disk / "rosterd.log")
        fill(disk)
        balancer.daemon.start()
        with balancer.traffic():
            second = balancer.add_web()
            balancer.wait_served(first, second)
        assert balancer.daemon.log == ""


def test_daemon_works_without_its_state_directory(tmp_path: Path) -> None:
    """Its files are written again when the directory exists again."""
    state = tmp_path / "state"
    state.mkdir()
    with Balancer(tmp_path, {"proxy": {"state_dir": str(state)}}) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        state.rename(tmp_path / "elsewhere")  # in one step, since the daemon may write there
        with balancer.traffic():
            second = balancer.add_web()
            balancer.wait_served(first, second)
            event = balancer.daemon.wait_event("config.backup_failed")
            assert str(state) in event["error"]
            state.mkdir()
            third = balancer.add_web()
            balancer.wait_served(first, second, third)
            balancer.until((state / "haproxy.cfg.good").exists, "the last good configuration")


def test_last_good_template_is_used_while_the_present_one_cannot_be_read(tmp_path: Path) -> None:
    """A directory replaces the template, then the file is missing; both are logged."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        text = balancer.template.read_text()
        with balancer.traffic():
            for spoil in (Path.mkdir, None):
                mark = balancer.daemon.mark()
                balancer.template.unlink()
                if spoil:
                    spoil(balancer.template)
                event = balancer.daemon.wait_event("config.candidate_rejected", mark)
                assert str(balancer.template) in event["error"]
                web = balancer.add_web()
                balancer.wait_served(first, web)
                if spoil:
                    balancer.template.rmdir()
                balancer.template.write_text(text)
                balancer.until(lambda: balancer.daemon.status()["blueprint"]["error"] == "", "the end of the error")
        assert balancer.daemon.status()["reloads"] == 0
