"""No command loses a write or misleads it. `make simulate` runs many more sequences."""

from contextlib import closing
from copy import deepcopy

import pytest

from tests.simulation.releases.data_sequences import DataSequence
from tests.simulation.releases.laptop import simulated_programs
from tests.simulation.releases.sequences import violation
from tests.simulation.releases.world import ANONYMOUS_VOLUME, Accident, Source, World, own_volumes


@pytest.mark.parametrize("seed", [4, 5, 11, 17, 101])
def test_a_sequence_of_commands_and_accidents_keeps_each_write(seed):
    """These have failing rollbacks after an upgrade, a harmful migration, a shared network, and an external volume."""
    if broken := violation(seed, DataSequence):
        pytest.fail(broken)


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world, simulated_programs(world):
        world.hosts = ["web1"]
        del world.services["worker"]
        yield world


def mounted(world, service):
    return [container.mounts["/data"][0] for container in world.web1.docker.running(service)]


@pytest.mark.parametrize("interruption", [World.cancel, World.kill])
def test_a_site_gets_the_anonymous_volume_on_which_its_undone_first_release_has_served(world, interruption):
    def interrupt():
        first.extend(mounted(world, "web"))
        interruption(world)

    first = []
    world.services["web"]["volumes"] = [ANONYMOUS_VOLUME]
    assert world.deploy(accidents=[Accident(world.served, interrupt)]).exit_code != 0
    world.wait(70)
    assert world.deploy().exit_code == 0, world.command.output
    assert [release.outcome for release in world.history().releases] == ["undone", "kept"]
    assert mounted(world, "web") == first


def test_run_takes_no_migration_from_the_release_that_a_killed_rollback_has_left(world):
    world.deploy()
    world.build()
    world.deploy()
    world.roll_back(accidents=[Accident(lambda: world.served() == {"app1"}, world.kill)])
    world.wait(70)
    started = []
    world.web1.docker.on_start = lambda container: started.append((container.service, container.version))
    assert (world.served(), world.run_job("migrate").exit_code) == ({"app1"}, 2), world.command.output
    assert "`rosterctl rollback`" in world.command.last_line
    assert (world.roll_back().exit_code, world.run_job("migrate").exit_code) == (0, 0), world.command.output
    assert [version for service, version in started if service == "migrate"] == ["app1"]


def test_a_preview_asks_once_before_it_writes_the_volume_of_a_project_that_is_down(world):
    def questions(command):
        assert command.exit_code == 0, command.output
        return [line for line in command.output.splitlines() if line.startswith("attention:") and "orders" in line]

    world.web1.docker.create_volume("orders")
    external = {"db": {"name": "orders", "external": True}}
    world.source.volumes |= external
    assert questions(world.deploy()) == []
    world.down()
    world.source = Source("pr7", deepcopy(world.services), own_volumes("pr7") | external, images=world.images)
    (question,) = questions(world.deploy())
    assert "shop" in question
    world.down()
    assert questions(world.deploy()) == []
