"""A plan begins with what matters, and does not repeat its advice."""

from contextlib import closing

import pytest

from rosterd_ctl import log
from rosterd_ctl.checks.report import abridged
from tests.simulation.releases.world import UPLOADS, World

TABLE = "SERVICE"
NO_RESTART = "[no-restart-policy]"
HIDDEN = "[hidden-files]"


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        yield world


def release(world, *named, **options):
    """Release a new build, and return the printed lines."""
    files = options.pop("files", {})
    world.build()
    world.images["app"]["Files"] = files
    command = world.deploy(*named, **options)
    assert command.exit_code == 0, command.output
    return command.output.splitlines()


def numbers_of(text, lines):
    return [number for number, line in enumerate(lines) if text in line]


def test_note_is_printed_once_for_all_services_until_it_changes(world):
    for name in ("web", "worker"):
        del world.services[name]["restart"]
    for is_dry_run in (True, False):
        [note] = (line for line in release(world, is_dry_run=is_dry_run) if NO_RESTART in line)
        assert note.startswith("note: web, worker: ")

    assert not numbers_of(NO_RESTART, release(world, "web"))
    world.restart("web")
    lines = release(world)
    assert not numbers_of(NO_RESTART, lines)
    assert numbers_of("--verbose", lines)

    world.services["web"]["restart"] = "always"
    release(world)
    del world.services["web"]["restart"]
    [note] = (line for line in release(world) if NO_RESTART in line)
    assert note.startswith("note: web: ")


def test_verbose_has_all_notes(world):
    del world.services["web"]["restart"]
    release(world)
    log.enable()
    try:
        assert numbers_of(NO_RESTART, release(world, is_dry_run=True))
    finally:
        log.disable()


@pytest.mark.parametrize("is_dry_run", [False, True])
def test_questions_and_warnings_come_first_and_warnings_last(world, is_dry_run):
    world.services["web"]["volumes"] = [UPLOADS]
    release(world, files={"/uploads/app.js": "1"})
    for name in ("web", "worker"):
        world.services[name]["environment"] = {"NEW": "1"}
    lines = release(world, files={"/uploads/app.js": "2"}, is_dry_run=is_dry_run)
    [table] = numbers_of(TABLE, lines)
    assert numbers_of("attention: web, worker: ", lines) == [0]
    first, last = numbers_of(HIDDEN, lines)
    assert first < table
    assert last >= len(lines) - 4


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"/uploads/js/app.js": "1", "/app.py": "2"}, ""),
        ({"/uploads/js/app.js": "2"}, "(js/app.js)"),
        ({"/uploads/js/app.js": "1", "/uploads/new.css": ""}, "(new.css)"),
    ],
)
def test_volume_that_hides_changed_files_is_named(world, files, named):
    world.services["web"]["volumes"] = [UPLOADS]
    assert not numbers_of(HIDDEN, release(world, files={"/uploads/js/app.js": "1"}))
    warnings = {line for line in release(world, files=files) if HIDDEN in line}
    assert [named in line and "shop_uploads" in line for line in warnings] == ([True] if named else [])


def test_snapshot_is_suggested_only_without_a_database(world):
    world.services["web"]["volumes"] = [UPLOADS]
    assert not numbers_of("snapshot", release(world, is_dry_run=True))
    world.services = {"web": world.services["web"] | {"depends_on": {}}}
    assert numbers_of("snapshot", release(world, is_dry_run=True))


def test_long_list_is_abridged_but_not_a_line_to_paste():
    names = ", ".join(f"v{number}" for number in range(9))
    assert abridged(f"unset: {names}: add `data: [{names}]`") == (
        f"unset: v0, v1, v2, v3, v4 and 4 more: add `data: [{names}]`"
    )


@pytest.mark.parametrize(("target", "is_offered"), [("/etc/caddy", True), ("/data", False)])
def test_read_only_is_offered_where_it_ends_a_pause(world, target, is_offered):
    world.services["web"]["volumes"] = [UPLOADS | {"target": target}]
    release(world)
    lines = release(world, is_dry_run=True)
    [row] = numbers_of("stop first", lines)
    assert (":ro" in lines[row]) is is_offered
    world.services["web"]["volumes"][0]["read_only"] = True
    assert not numbers_of("stop first", release(world, is_dry_run=True))


def test_rollback_says_why_it_skips_a_release(world):
    release(world)
    release(world)
    assert "the releases since" not in world.roll_back(is_dry_run=True).output
    world.build("db")
    assert world.deploy("db").exit_code == 0
    output = world.roll_back(is_dry_run=True).output
    assert "returning to release 1" in output
    assert "the releases since" in output
