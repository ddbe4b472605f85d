"""Whole moves on simulated hosts: their dry run, read-only mounts, and the ways out of a failed one."""

from contextlib import closing

import pytest

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.laptop import simulated_programs
from tests.simulation.releases.move_sequences import MoveSequence
from tests.simulation.releases.sequences import violation
from tests.simulation.releases.world import UPLOADS, Accident, World


@pytest.mark.parametrize("seed", [1, 2])
def test_a_sequence_of_moves_and_accidents_keeps_each_write(seed):
    if broken := violation(seed, MoveSequence):
        pytest.fail(broken)


@pytest.fixture
def world(tmp_path):
    """The project runs on web1, and no service names a host. The site only reads its volume."""
    with closing(World(tmp_path)) as world, simulated_programs(world):
        world.hosts, world.source.data = ["web1"], ["db"]
        del world.services["worker"], world.services["db"]["x-rosterd"], world.services["migrate"]["x-rosterd"]
        world.services["web"]["volumes"] = [UPLOADS | {"read_only": True}]
        succeed(world.deploy())
        file_in(world.web1, "shop_db").write_text("original")
        yield world


def succeed(command):
    assert command.exit_code == 0, command.output


def file_in(machine, volume):
    machine.docker.create_volume(volume)
    machine.docker.path_of(volume).mkdir(parents=True, exist_ok=True)
    return machine.docker.path_of(volume) / "file"


def name_hosts(world, hosts, services=("db", "migrate")):
    world.other_hosts = hosts
    for name in services:
        world.services[name]["x-rosterd"] = {"hosts": hosts} if hosts else {}


def hosts_of(world, service):
    return [machine.name for machine in world.reachable if machine.docker.running(service)]


def fail_to_move(world, *, starts_db):
    def has_container():
        return any(container.service == "db" for container in world.web2.docker.all())

    name_hosts(world, ["web2"])
    succeed(world.down())
    world.build(migrate=Behaviour.CRASHES)
    command = world.deploy(copies_data=True, accidents=[] if starts_db else [Accident(has_container, world.cancel)])
    assert (command.exit_code, hosts_of(world, "db")) == (1, ["web2"] * starts_db), command.output
    world.build()
    return command


@pytest.mark.parametrize("copy", ["unchanged", "deleted", "changed", "in use", "out of reach"])
def test_old_file_returns_to_the_original_and_asks_only_if_the_copy_may_be_newer(world, copy):
    fail_to_move(world, starts_db=copy == "in use")
    if copy == "deleted":
        world.web2.docker.remove_volume("shop_db")
    elif copy == "changed":
        file_in(world.web2, "shop_db").write_text("newer")
    elif copy == "out of reach":
        world.web2.power_off()
    name_hosts(world, [])
    command = world.deploy(yes=False)
    if copy not in ("unchanged", "deleted"):
        assert (command.exit_code, "attention: db" in command.output) == (2, True), command.output
        command = world.deploy()
    succeed(command)
    assert hosts_of(world, "db") == ["web1"]
    assert file_in(world.web1, "shop_db").read_text() == "original"
    assert world.web2.docker.has("shop_db") is (copy != "deleted")


def test_only_a_failed_move_advises_how_to_give_it_up(world):
    advice = fail_to_move(world, starts_db=True).output.partition("next:")[2]
    assert "give up the move of db" in advice
    assert "--keep-names" not in advice
    succeed(world.deploy())
    world.build(migrate=Behaviour.CRASHES)
    later = world.deploy()
    assert (later.exit_code, "give up" in later.output) == (1, False), later.output


def test_rollback_gives_up_a_move(world):
    fail_to_move(world, starts_db=True)
    succeed(world.roll_back(1))
    assert (hosts_of(world, "db"), world.served()) == (["web1"], {"app1"})


def test_deleted_copy_is_made_again_and_never_replaced_by_an_empty_one(world):
    fail_to_move(world, starts_db=False)
    world.web2.docker.remove_volume("shop_db")
    assert (world.deploy().exit_code, "--copy-data" in world.command.last_line) == (2, True)
    succeed(world.deploy(copies_data=True))
    assert file_in(world.web2, "shop_db").read_text() == "original"


def test_no_way_leads_back_to_a_deleted_original(world):
    fail_to_move(world, starts_db=True)
    world.web1.docker.remove_volume("shop_db")
    name_hosts(world, [])
    assert (world.deploy(allows_new_data=True).exit_code, hosts_of(world, "db")) == (2, ["web2"])


def test_kept_release_ends_a_move_although_it_does_not_start_the_database(world):
    fail_to_move(world, starts_db=True)
    succeed(world.deploy())
    assert world.history().hosts_of("db") == ("web2",)
    name_hosts(world, [])
    assert (world.deploy().exit_code, hosts_of(world, "db")) == (2, ["web2"])


def test_dry_run_checks_the_destination_while_the_project_runs(world):
    name_hosts(world, ["web2"])
    succeed(world.deploy(copies_data=True, is_dry_run=True))
    assert not world.web2.docker.has("shop_db")
    file_in(world.web2, "shop_db").write_text("other")
    assert world.deploy(copies_data=True, is_dry_run=True).exit_code == 2
    assert (hosts_of(world, "db"), world.served()) == (["web1"], {"app1"})


@pytest.mark.parametrize("present", ["", "its own"])
def test_read_only_volume_is_copied_unless_the_destination_has_content(world, present):
    file_in(world.web1, "shop_uploads").write_text("original")
    if present:
        file_in(world.web2, "shop_uploads").write_text(present)
    name_hosts(world, ["web2"], ["web"])
    assert ("--copy-data" in world.deploy(is_dry_run=True).output) is (not present)
    succeed(world.deploy(copies_data=True))
    assert hosts_of(world, "web") == ["web2"]
    assert file_in(world.web2, "shop_uploads").read_text() == (present or "original")


def test_read_only_path_has_to_be_on_the_new_host(world):
    world.services["web"]["volumes"] = [{"type": "bind", "source": "/srv/fonts", "target": "/f", "read_only": True}]
    succeed(world.deploy())
    (world.web1.docker.path_of("/srv/fonts") / "font").touch()
    name_hosts(world, ["web2"], ["web"])
    assert world.deploy(copies_data=True).exit_code == 2
    world.web2.docker.path_of("/srv/fonts").mkdir(parents=True)
    succeed(world.deploy(copies_data=True))
    assert not list(world.web2.docker.path_of("/srv/fonts").iterdir())
