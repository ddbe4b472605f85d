"""`deploy || rollback` leaves the good release alone. Releases 1 and 2 are kept, and have the commit `commit`."""

from contextlib import closing

import pytest

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import World


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        world.deploy()
        world.build()
        world.deploy()
        yield world


def after_rollback(world, *number, **options):
    return world.roll_back(*number, **options).exit_code, *set(world.running("web"))


@pytest.mark.parametrize("way", [{"number": 1}, {"insists": True}])
def test_undone_deploy_needs_a_number_or_previous(world, way):
    world.build(web=Behaviour.FAILS_CHECKS)
    assert world.deploy().exit_code == 1
    assert world.restart().exit_code == 0
    assert after_rollback(world) == (2, "app2")
    assert "rollback previous`" in world.command.last_line
    assert after_rollback(world, **way) == (0, "app1")


@pytest.mark.parametrize(
    ("commit", "has_terminal", "expected"),
    [
        ("later", False, (2, "app2")),
        ("later", True, (0, "app1")),
        ("commit-dirty", False, (0, "app1")),
        ("commit9", False, (0, "app1")),
        ("", False, (0, "app1")),
    ],
)
def test_script_goes_back_only_from_its_own_commit(world, monkeypatch, commit, has_terminal, expected):
    monkeypatch.setattr("rosterd_ctl.commands.rollback.has_terminal", lambda: has_terminal)
    world.commit = commit
    assert after_rollback(world) == expected
