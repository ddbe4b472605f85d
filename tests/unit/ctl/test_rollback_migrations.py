"""After a rollback, `run` takes the migration of the release that serves."""

from contextlib import closing
from dataclasses import replace

import pytest

from rosterd_ctl.commands import needs
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.one_off import one_off
from rosterd_ctl.remote.running import project_folder
from rosterd_ctl.state.history import RESTORABLE
from rosterd_ctl.state.history_format import text_of
from rosterd_ctl.transfer.artifacts import SENT_IMAGES
from rosterd_node.lock.protocol import HISTORY
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import PROJECT, Accident, World


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        yield world


def ends(command, exit_code, words=""):
    assert (command.exit_code, words in command.last_line) == (exit_code, True), command.output


def release(world, image="app"):
    world.build(image)
    ends(world.deploy(), 0)


def migration(world):
    """Return the version that `run migrate` takes. Raises Refused."""
    seen = []
    ends(world.run(needs.ROLLBACK, lambda session: seen.append(session.survey())), 0)
    job = one_off("migrate", seen[0].states, seen[0].history, (), has_command=False)
    assert job.document()["services"]["migrate"]["image"].endswith(job.service.image.fingerprint)
    return world.versions[job.service.image.fingerprint]


def migrating_releases(world):
    return [each.number for each in world.history().releases if "migrate" in each.hosts]


def roll_back_as_0_6_0(world, number=None):
    """That version stores the migration of the release before."""
    before = world.history().current
    ends(world.roll_back(number), 0)
    history = world.history()
    last = replace(history.releases[-1], project=history.current.with_services_of(before, ["migrate"]))
    world.web1.docker.path_of(f"{project_folder(PROJECT)}/{HISTORY}").write_text(text_of(history.with_last(last)))


def free_the_migration(world):
    """Nothing waits for it, so it runs only if it has changed itself."""
    world.services["migrate"]["x-rosterd"] = {"kind": "migration"}
    del world.services["web"]["depends_on"], world.services["worker"]["depends_on"]


def test_a_rollback_stores_the_migration_of_its_target_and_does_not_run_it(world):
    ends(world.deploy(), 0)
    release(world)
    ends(world.roll_back(), 0)
    first, _, third = world.history().releases
    assert third.services["migrate"] == first.services["migrate"], "older clients read this"
    assert migration(world) == "app1"
    ends(world.roll_back(), 0)
    assert (migration(world), migrating_releases(world)) == ("app2", [1, 2])


def test_only_a_deploy_of_the_newer_version_migrates_again(world):
    free_the_migration(world)
    ends(world.deploy(), 0)
    first = dict(world.images)
    release(world)
    ends(world.roll_back(), 0)
    second = dict(world.images)
    world.images.update(first)
    ends(world.deploy(), 0, "nothing to do")
    world.images.update(second)
    ends(world.deploy(), 0)
    assert (migration(world), migrating_releases(world)) == ("app2", [1, 2, 4])


def test_an_undone_rollback_changes_no_migration(world):
    ends(world.deploy(), 0)
    release(world)
    ends(world.roll_back(accidents=[Accident("gets all requests", world.cancel)]), 1)
    assert (world.served(), migration(world)) == ({"app2"}, "app2")


@pytest.mark.parametrize("number", [None, 1])
def test_a_release_of_only_a_migration_is_rolled_back(world, number):
    world.services["migrate"]["image"] = "schema"
    release(world, "schema")
    release(world, "schema")
    ends(world.roll_back(number), 0)
    assert (migration(world), migrating_releases(world)) == ("schema1", [1, 2])
    ends(world.roll_back(1), 0, "nothing to do")


def test_a_rollback_needs_no_image_of_its_migration(world):
    world.services["migrate"]["image"] = "schema"
    release(world, "schema")
    world.build("schema")
    release(world)
    lost = world.history().releases[0].services["migrate"].image
    world.web1.docker.prune_images()
    world.laptop.docker.remove_image(f"{SENT_IMAGES}:{PROJECT}.{lost.fingerprint}")
    ends(world.roll_back(), 0)
    assert migration(world) == "schema1"


@pytest.mark.parametrize("roll_back", [World.roll_back, roll_back_as_0_6_0])
def test_a_migration_that_only_one_release_has_comes_and_goes_with_it(world, roll_back):
    free_the_migration(world)
    ends(world.deploy(), 0)
    del world.services["migrate"]
    release(world)
    roll_back(world)
    assert migration(world) == "app1"
    roll_back(world)
    with pytest.raises(Refused, match="migrate"):
        migration(world)


def test_a_running_migration_that_the_target_lacks_goes_on_but_is_no_part_of_it(world):
    free_the_migration(world)
    definition = world.services.pop("migrate")
    ends(world.deploy(), 0)
    release(world)
    world.services["migrate"] = definition
    release(world)
    world.build(migrate=Behaviour.RUNS)
    ends(world.deploy(accidents=[Accident("migrate | this is app4", world.cancel)]), 1)
    for number in (2, 1):
        ends(world.roll_back(number), 0)
        assert world.running("migrate") == ["app4"]
        assert "migrate" not in world.history().services


def test_a_rollback_of_0_6_0_is_read_with_the_migration_of_its_target(world):
    ends(world.deploy(), 0)
    release(world)
    roll_back_as_0_6_0(world)
    assert migration(world) == "app1"
    ends(world.restart(), 0)
    world.build("db")
    ends(world.deploy("db"), 0)
    assert migration(world) == "app1"
    world.build()
    ends(world.deploy("migrate"), 0)
    assert migration(world) == "app3"
    ends(world.roll_back(3), 0)
    assert world.versions[world.history().services["migrate"].image.fingerprint] == "app1"


def test_a_forgotten_target_never_leads_to_the_migration_that_was_rolled_back(world):
    for _ in range(RESTORABLE):
        release(world)
    roll_back_as_0_6_0(world, 1)
    with pytest.raises(Refused, match="deploy migrate"):
        migration(world)
    ends(world.roll_back(2), 0)
    assert world.history().releases[1].project is None
    assert migration(world) == "app3"
