"""Logs outlast their containers on simulated hosts, and `rosterctl logs` finds the right ones."""

import io
import shutil
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from docker.errors import APIError

from rosterd_ctl.cli.logs import logs
from rosterd_ctl.commands.logs.choice import Choice, Life
from rosterd_ctl.commands.logs.lines import parse_lines
from rosterd_ctl.commands.logs.show import find_logs
from rosterd_ctl.commands.logs.times import format_timestamp, parse_timestamp
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import project_folder
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_node.lock import log_keeper
from rosterd_node.lock.log_keeper import KeptLog, end_of, worth_keeping
from tests.simulation.releases.connection import REGISTRAR, FakeEngine, Link
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import PROJECT, UPLOADS, Accident, World

NOW = datetime(2026, 1, 2, 12, tzinfo=UTC)
EVER = parse_timestamp("0", NOW)


@pytest.fixture
def world(tmp_path):
    """`app1` runs, and its site is stopped first."""
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        world.services["web"]["volumes"] = [UPLOADS]
        assert world.deploy().exit_code == 0
        yield world


def release(world, exit_code=0, **behaviours):
    world.build(**behaviours)
    command = world.deploy()
    assert command.exit_code == exit_code, command.output


def found(world, *services, **choice):
    """Return the services with a live log, and the service and version of each kept line."""
    host = Host("web1", FakeEngine(Link(world.web1), {}), "web1", "", "", REGISTRAR)
    result = find_logs([host], Targets(PROJECT, world.hosts), Choice(services, **choice))
    kept = (f"{line.source.split('-')[1]} {line.text.split()[-1]}" for line in result.kept_lines)
    return sorted(container.service for _, container in result.live), sorted(kept)


def folder(world):
    return world.web1.docker.path_of(f"{project_folder(PROJECT)}/logs")


def test_a_release_has_the_logs_of_all_that_ran_it(world, capsys):
    release(world, 1, web=Behaviour.FAILS_CHECKS)
    release(world)
    assert found(world, release=1) == (["db"], ["migrate app1", "web app1", "worker app1"])
    assert found(world, release=2) == (["db"], ["migrate app2", "web app2"])
    assert found(world, release=3) == found(world) == (["db", "migrate", "web", "worker"], [])
    assert not capsys.readouterr().err
    assert not any(path.stat().st_mode & 0o077 for path in (folder(world), *folder(world).iterdir()))
    with pytest.raises(Refused, match="no release 4"):
        found(world, release=4)
    with pytest.raises(Refused, match="no log of worker for release 2"):
        found(world, "worker", release=2)


def test_times_choose_among_the_kept_lines(world):
    between = format_timestamp(datetime.fromtimestamp(world.scheduler.now, UTC))
    release(world)
    del world.services["worker"]
    release(world)
    assert found(world, "worker", since=between) == ([], ["worker app2"])
    assert found(world, "worker", until=between) == ([], ["worker app1"])


def test_the_guard_keeps_the_log_of_a_dead_runs_container(world):
    world.build()
    world.deploy(accidents=[Accident("gets all requests", world.kill)])
    world.wait(30)
    assert found(world, "web", release=2) == ([], ["web app2"])


@pytest.mark.parametrize(
    ("trouble", "reason"),
    [("unreadable driver", "does not support reading"), ("hanging driver", "not ended"), ("full disk", "100 MB")],
)
def test_a_release_does_without_the_log_and_the_reader_is_told(world, trouble, reason, monkeypatch, capsys):
    def fail(*_arguments, **_options):
        world.scheduler.sleep(3600 if trouble == "hanging driver" else 0)
        raise APIError("configured logging driver does not support reading")

    if trouble == "full disk":
        monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=4096))
    else:
        world.web1.docker.get_log = fail
    release(world)
    assert found(world, "web", since=EVER) == (["web"], [])
    (warning,) = capsys.readouterr().err.splitlines()
    assert "(release 1) was not kept" in warning
    assert reason in warning


def delay_logs(world, seconds):
    get = world.web1.docker.get_log

    def slow_get(url, **options):
        world.scheduler.sleep(seconds)
        return get(url, **options)

    world.web1.docker.get_log = slow_get


def test_a_removal_waits_for_a_busy_engine(world, capsys):
    delay_logs(world, 5)
    release(world)
    assert found(world, "web", "worker", release=1) == ([], ["web app1", "worker app1"])
    assert not capsys.readouterr().err


def test_held_requests_do_not_wait_for_a_busy_engine_and_the_gap_is_named(world, capsys):
    delay_logs(world, 5)
    release(world, 1, web=Behaviour.FAILS_CHECKS)
    assert found(world, "web", release=2) == ([], [])
    assert "(release 2) was not kept" in capsys.readouterr().err


def test_the_lines_before_an_error_of_the_engine_are_kept(world, capsys):
    get, error = world.web1.docker.get_log, b"Error grabbing logs: log message is too large\n"

    def failing_get(url, **options):
        response = get(url, **options)
        response.raw = io.BytesIO(response.raw.read() + b"\3\0\0\0" + len(error).to_bytes(4) + error)
        return response

    world.web1.docker.get_log = failing_get
    release(world)
    assert found(world, "web", release=1) == ([], ["web app1"])
    assert "may lack lines: Docker says: Error grabbing logs" in capsys.readouterr().err


def test_a_log_without_an_entry_is_missed_on_its_host_also_if_an_earlier_release_started_it():
    first = Release(1, "2026-01-01T00:00:00Z", "", "", {}, Outcome.KEPT, replaced=("web", "worker"))
    first = replace(first, hosts={"web": ("web1", "web2"), "worker": ("web1",)})
    second = replace(first, number=2, replaced=("web",), hosts={"web": ("web1", "web2")})
    history, choice = History(releases=(first, second)), Choice(since=format_timestamp(NOW))
    assert list(choice.gaps([Life("web", 2)], history, "web1")) == [("worker", [2])]
    assert list(choice.gaps([Life("web", 2)], history, "web2")) == []
    assert list(choice.gaps([], history, "web2")) == [("web", [2])]


def test_a_host_with_a_full_disk_is_named_and_gives_its_present_logs(world, capsys):
    def fail(*_arguments, **_options):
        raise APIError("", explanation="mkdir /var/lib/docker/overlay2/0-init: no space left on device")

    world.web1.docker.create_container = fail
    assert found(world, "web", since=EVER) == (["web"], [])
    assert "the disk of web1 is full" in capsys.readouterr().err
    with pytest.raises(CtlError, match="--since"):
        found(world, release=1)


def test_an_unreadable_log_does_not_hide_the_cause_of_an_undo(world):
    def fail(*_arguments, **_options):
        raise APIError("", explanation="configured logging driver does not support reading")

    world.web1.docker.logs = fail
    world.build(worker=Behaviour.CRASHES)
    assert "undoing the release: worker has ended" in world.deploy().output


def test_damaged_files_are_reported_and_then_cleared_away(world, capsys):
    release(world)
    damaged = list(folder(world).glob("*.gz"))
    for file in damaged:
        file.write_bytes(file.read_bytes()[:20])
    assert found(world, "web", release=1) == ([], [])
    assert "damaged" in capsys.readouterr().err
    (folder(world) / "index.json").write_text("{")
    release(world)
    assert found(world, "web", release=2) == ([], ["web app2"])
    assert not any(file.exists() for file in damaged)


def test_a_log_is_bounded_in_lines_and_bytes():
    lines = [b"line\n"] * log_keeper.MAX_LINES
    assert end_of(lines) == (b"".join(lines), False)
    assert end_of([b"first\n", *lines]) == (b"".join(lines), True)
    assert end_of([b"x" * log_keeper.MAX_BYTES, b"last\n"]) == (b"last\n", True)


def test_logs_go_with_their_release_or_for_lack_of_room():
    old = KeptLog("a", "shop-web-1", "web", release=1, last_release=2, removed_at=0, size=1, is_cut=False)
    large, week_s = replace(old, id="b", size=log_keeper.MAX_TOTAL_BYTES), log_keeper.MIN_AGE_S
    assert worth_keeping([old], 2, week_s) == worth_keeping([old], 3, week_s - 1) == [old]
    assert worth_keeping([old], 3, week_s) == []
    assert worth_keeping([old, large], 1, 0) == [large]


def test_a_line_cannot_control_the_terminal():
    (line,) = parse_lines([f"{EVER} \x1b[31mred\x07\n"], "web")
    assert (line.shown(timestamps=False), line.shown(timestamps=True)) == ("web | red?", f"web | {EVER} red?")


@pytest.mark.parametrize("text", ["90m", "1h30m", "1.5h", "5400000ms", "1767349800", "2026-01-02T11:30+01:00"])
def test_times_are_read_as_compose_does(text):
    assert parse_timestamp(text, NOW) == "2026-01-02T10:30:00.000000000Z"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("--since yesterday", "such as 90m"),
        ("--until 99999999999999h", "is no time"),
        ("--since 1h --until 2h", "later than --until"),
        ("-n many", "or all"),
        ("--release 1 rosterd-agent", "part of no release"),
    ],
)
def test_bad_values_are_refused(arguments, words):
    result = CliRunner().invoke(logs, arguments)
    assert (result.exit_code, words in result.output) == (2, True)
