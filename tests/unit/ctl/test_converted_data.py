"""A data service that has started on another image is never taken back."""

from contextlib import closing

import pytest

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import Accident, World
from tests.unit.ctl.advised import ends

pytestmark = pytest.mark.stored_data


@pytest.fixture
def world(tmp_path):
    """`started` has the version of each start of the database, after the first."""

    def note(container):
        if container.service == "db":
            world.started.append(container.version)

    with closing(World(tmp_path)) as world:
        world.hosts, world.started = ["web1"], []
        ends(world.deploy(), 0)
        world.web1.docker.on_start = note
        yield world


@pytest.mark.parametrize("was_stopped", [False, True])
def test_failed_image_stays_until_a_deploy_names_the_service(world, was_stopped):
    if was_stopped:
        world.web1.docker.stop("shop-db-1")
    world.build("db", db=Behaviour.CRASHES)
    ends(world.deploy("db"), 1, "never taken back", "`rosterctl deploy db`")
    assert "undone" not in world.command.last_line
    for command in (world.deploy, world.roll_back, lambda: world.restart("db")):
        command()
    assert set(world.started) == {"db2"}
    world.build("db")
    ends(world.deploy("db"), 0)
    assert world.running("db") == ["db3"]


@pytest.mark.parametrize("end", ["cancel", "kill"])
def test_run_that_ends_early_leaves_the_new_image(world, end):
    world.build("db")
    world.deploy("db", accidents=[Accident(lambda: bool(world.started), getattr(world, end))])
    world.wait(70)
    ends(world.deploy(), 0)
    assert (world.started, world.running("db")) == (["db2"], ["db2"])


def test_cancelled_release_does_not_call_the_new_image_undone(world):
    world.build("db")
    world.deploy("db", accidents=[Accident(lambda: bool(world.started), world.cancel)])
    assert world.command.last_line.endswith("is undone, but db keeps the new version")


def test_container_that_cannot_start_gives_way(world):
    world.build("db", db=Behaviour.CANNOT_START)
    ends(world.deploy("db"), 1, "is undone")
    (container,) = world.web1.docker.running("db")
    assert (container.version, container.policy) == ("db1", "unless-stopped")


def test_failed_command_on_the_same_image_is_undone(world):
    world.services["db"]["command"] = ["wrong"]
    world.web1.docker.broken.add("wrong")
    ends(world.deploy("db"), 1, "is undone")
    assert [container.name for container in world.web1.docker.running("db")] == ["shop-db-1"]
