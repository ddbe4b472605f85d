"""A renamed service: its data never has two writers, and no advice deletes files unannounced."""

from contextlib import closing
from dataclasses import replace

import pytest

from rosterd_ctl.remote.running import ONE_OFF, PROJECT, SERVICE
from tests.simulation.releases.connection import REGISTRAR
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.rename_sequences import RenameSequence, reboot, rename, stop_as_advised, watch_writers
from tests.simulation.releases.sequences import violation
from tests.simulation.releases.world import FOLDER, NAMED_VOLUME, UPLOADS, Accident, World
from tests.unit.ctl.advised import as_advised, check, ends

pytestmark = pytest.mark.stored_data

BACKUP = {"image": "db", "restart": "always", "volumes": [NAMED_VOLUME], "x-rosterd": {"kind": "data"}}


@pytest.fixture
def empty(tmp_path):
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        world.services["db"]["restart"] = "always"
        world.clashes = watch_writers(world)
        yield world


@pytest.fixture
def world(empty):
    ends(empty.deploy(), 0)
    return empty


@pytest.fixture
def undone(world):
    """The release that has renamed db is undone, and postgres has stayed."""
    rename(world, "db", "postgres")
    world.build(web=Behaviour.CRASHES)
    assert "is undone" in ends(as_advised(world, world.deploy), 1).last_line
    world.build()
    assert databases(world) == ["postgres"]
    return world


def databases(world):
    return [name for name in ("db", "postgres") if world.running(name)]


def add_foreign(world, name, mounts, project="shop", service="", *, is_one_off=False):
    """Start a container that no release has made."""
    labels = {PROJECT: project, SERVICE: service or name, ONE_OFF: str(is_one_off)}
    container = world.web1.docker.add(name, REGISTRAR, labels=labels, mounts=mounts, policy="always")
    world.web1.docker.start(container.id)
    return container


# --- one writer ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("command", ["deploy", "deploy db", "restart db", "roll_back"])
def test_old_name_returns_only_once_the_new_one_is_stopped(undone, command):
    world, (verb, *named) = undone, command.split()
    rename(world, "postgres", "db")
    ends(as_advised(world, getattr(world, verb), *named or [1] * (verb == "roll_back")), 0)
    reboot(world)
    assert (databases(world), world.clashes) == (["db"], [])
    assert world.web1.docker.running("db")[0].policy == "always"


def test_reboot_after_the_undo_starts_one_database(undone):
    reboot(undone)
    assert (databases(undone), undone.clashes) == (["postgres"], [])


def test_advice_of_the_status_after_the_undo_works(undone):
    assert stop_as_advised(undone, ends(check(undone), 1, "rosterctl restart db")) == ["shop-postgres-1"]
    ends(undone.restart("db"), 0)
    ends(check(undone), 0)
    assert not undone.clashes


def test_status_names_two_writers_that_something_else_has_started(undone):
    undone.web1.docker.start("shop-db-1")
    problem = ends(check(undone), 1, "shop-db-1 and shop-postgres-1 on web1 both write shop_db")
    assert stop_as_advised(undone, problem) == ["shop-postgres-1"]
    assert "`docker --context web1 restart shop-db-1`" in problem.output


def test_corrected_release_goes_on_with_the_new_name_and_does_not_offer_the_old_one(undone):
    assert "restart db" not in ends(undone.deploy(), 0).output
    assert [container.service for container in undone.web1.docker.all() if container.mounts] == ["postgres"]


@pytest.mark.parametrize("mount", [NAMED_VOLUME, FOLDER])
def test_rename_with_another_target_is_as_any_rename(empty, mount):
    empty.services["db"]["volumes"] = [mount]
    ends(empty.deploy(), 0)
    rename(empty, "db", "postgres")
    empty.services["postgres"]["volumes"] = [mount | {"target": "/other"}]
    assert "restart db" not in ends(as_advised(empty, empty.deploy), 0).output
    assert (databases(empty), empty.clashes) == (["postgres"], [])


@pytest.mark.parametrize("is_moved", [False, True])
def test_rename_with_other_data_at_the_old_target_is_refused_and_names_the_targets(world, is_moved):
    rename(world, "db", "postgres")
    moved = [NAMED_VOLUME | {"target": "/other"}] if is_moved else []
    world.services["postgres"]["volumes"] = [FOLDER | {"target": NAMED_VOLUME["target"]}, *moved]
    refusal = ends(world.deploy(), 2, "[renamed-service]", f"at {NAMED_VOLUME['target']} ")
    assert ("/other" in refusal.output) is is_moved
    assert databases(world) == ["db"]


def test_database_of_plain_compose_is_a_rival_of_its_new_name(empty):
    empty.web1.docker.create_volume("shop_db")
    add_foreign(empty, "postgres", {"/other": ("shop_db", True)})
    ends(as_advised(empty, empty.deploy, "db"), 0)
    reboot(empty)
    assert (databases(empty), empty.clashes) == (["db"], [])


def test_database_of_plain_compose_stays_a_rival_after_a_failed_first_release(empty):
    empty.web1.docker.create_volume("shop_db")
    add_foreign(empty, "postgres", {"/data": ("shop_db", True)})
    empty.build(web=Behaviour.CRASHES)
    ends(as_advised(empty, empty.deploy), 1)
    empty.web1.docker.stop("shop-db-1")
    empty.web1.docker.start("postgres")
    empty.build()
    ends(as_advised(empty, empty.deploy), 0)
    assert (databases(empty), empty.clashes) == (["db"], [])


def test_deploy_of_the_new_name_alone_does_not_keep_both_in_the_release(world):
    world.ports["db"] = (5432,)  # migrate keeps the old name, so that nothing else shows what postgres is
    rename(world, "db", "postgres")
    ends(as_advised(world, world.deploy, "postgres"), 0)
    ends(check(world), 0)
    ends(world.restart("db"), 2)
    rename(world, "postgres", "db")
    ends(as_advised(world, world.deploy), 0)
    assert (databases(world), world.clashes) == (["db"], [])


def test_rollback_across_the_rename_of_a_database_names_a_way_that_works(world):
    first = world.images["app"]
    rename(world, "db", "postgres")
    world.build()
    ends(as_advised(world, world.deploy), 0)
    ends(world.roll_back(), 2, "beside postgres", "rosterctl deploy")
    rename(world, "postgres", "db")
    world.images["app"] = world.laptop.docker.build("app:latest", first["Version"], first["Behaviours"])
    ends(as_advised(world, world.deploy), 0)
    assert (world.served(), databases(world), world.clashes) == ({"app1"}, ["db"], [])


def test_recovery_stops_a_rival_and_does_not_refuse(world):
    rename(world, "db", "postgres")
    stop_as_advised(world, world.deploy())
    world.build()
    ends(world.deploy(accidents=[Accident("web: switch", world.kill)]), None)
    world.wait(70)
    world.web1.docker.running("postgres")[0].end(137)  # as by `docker kill`
    world.web1.docker.start("shop-db-1")
    ends(world.deploy(), 0, "stopping shop-db-1", "release 2 is undone")
    assert (databases(world), world.clashes) == (["postgres"], [])


def test_undo_of_a_database_stops_a_rival_that_was_started_meanwhile(undone):
    world, docker = undone, undone.web1.docker

    def exchange():
        docker.stop("shop-postgres-2")
        docker.start("shop-db-1")

    world.build("db", postgres=Behaviour.CRASHES)
    accident = Accident("postgres: watching", exchange)
    ends(world.deploy("postgres", accidents=[accident]), 1, "stopping shop-db-1")
    assert (databases(world), world.clashes) == (["postgres"], [])


@pytest.mark.parametrize(("restart", "fenced"), [("on-failure:3", "no"), ("unless-stopped", "unless-stopped")])
def test_other_restart_policies_return_too(empty, restart, fenced):
    world, policy = empty, restart.partition(":")[0]
    world.services["db"]["restart"] = restart
    ends(world.deploy(), 0)
    (old,) = world.web1.docker.running("db")
    old.policy = policy
    rename(world, "db", "postgres")
    world.build(web=Behaviour.CRASHES)
    ends(as_advised(world, world.deploy), 1)
    assert old.policy == fenced
    ends(as_advised(world, world.restart, "db"), 0)
    assert old.policy == policy


@pytest.mark.parametrize("seed", [1, 2])
def test_sequence_of_renames(seed):
    assert not violation(seed, RenameSequence)


# --- what is no rival ----------------------------------------------------------------------------------------------


def survives_the_database(world, container):
    """The database is restarted and replaced, and the status is well."""
    started_at = container.started_at
    ends(world.restart("db"), 0)
    world.build("db")
    ends(world.deploy("db"), 0)
    ends(check(world), 0)
    return (container.status, container.started_at, container.policy) == ("running", started_at, "always")


@pytest.mark.parametrize("kind", ["data", "worker"])
@pytest.mark.parametrize("has_left", [False, True])
def test_backup_that_a_kept_release_has_run_beside_the_database(world, kind, has_left):
    world.services["backup"] = BACKUP | {"x-rosterd": {"kind": kind}}
    ends(world.deploy(), 0)
    if has_left:
        del world.services["backup"]
    assert survives_the_database(world, *world.web1.docker.running("backup"))


def test_backup_that_an_undone_release_has_added(world):
    world.services["backup"] = BACKUP
    world.build(web=Behaviour.CRASHES)
    ends(world.deploy(), 1)
    assert survives_the_database(world, *world.web1.docker.running("backup"))


@pytest.mark.parametrize("whose", [{"project": "other"}, {"service": "postgres", "is_one_off": True}, {}])
def test_container_of_another_project_of_a_run_or_of_plain_compose(world, whose):
    assert survives_the_database(world, add_foreign(world, "dump", {"/data": ("shop_db", True)}, **whose))


@pytest.mark.parametrize(
    "mount",
    [
        NAMED_VOLUME | {"target": "/source", "read_only": True},
        {"type": "bind", "source": "/etc/localtime", "target": "/etc/timezone"},
    ],
)
def test_new_data_service_that_only_reads_the_data_or_shares_configuration(empty, mount):
    world = empty
    world.services["db"]["volumes"] = [NAMED_VOLUME, {"type": "bind", "source": "/etc/localtime", "target": "/etc/tz"}]
    ends(world.deploy(), 0)
    del world.services["db"], world.services["migrate"]["depends_on"]
    world.services["search"] = BACKUP | {"volumes": [UPLOADS, mount]}
    ends(world.deploy("search"), 0)
    assert world.running("db") == world.running("search") == ["db1"]


# --- advice that removes a container -------------------------------------------------------------------------------


def upload(world, container):
    world.wait(100)
    world.web1.docker.append(container, "/media/cat.jpg", "x")


def test_renamed_site_is_sent_to_down_which_names_its_files(world):
    upload(world, *world.web1.docker.running("web"))
    rename(world, "web", "front")
    assert "docker" not in ends(world.deploy(), 2, "`rosterctl down`", "no volume").output
    ends(world.down(), 0, "/media")
    ends(world.deploy(), 0)


def test_rollback_across_the_rename_of_a_site_names_a_way_that_works(world):
    rename(world, "web", "front")
    world.build()
    ends(world.down(), 0)
    ends(world.deploy(), 0)
    assert "name" not in ends(world.roll_back(), 2, "`rosterctl down`").output.replace("[renamed-service]", "")
    ends(world.down(), 0)
    ends(world.roll_back(), 0)
    assert world.served() == {"app1"}


def test_renamed_service_with_other_data_names_the_files(world):
    upload(world, *world.web1.docker.running("db"))
    rename(world, "db", "postgres")
    world.services["postgres"]["volumes"] = [UPLOADS | {"target": "/data"}]
    ends(world.deploy(), 2, "rm shop-db-1", "no volume: /media")


@pytest.mark.parametrize("has_files", [True, False])
def test_taken_name_names_the_files(world, has_files):
    other = add_foreign(world, "mailer", {}, project="other")
    if has_files:
        upload(world, other)
    world.services["worker"]["container_name"] = "mailer"
    refusal = ends(world.deploy(), 2, "[taken-name]", "rm mailer", "Removing mailer on web1 deletes")
    assert ("/media" in refusal.output) == has_files


def test_search_that_fails_names_the_command_that_lists_the_files(world, monkeypatch):
    def fail(*_arguments, **_options):
        raise TimeoutError

    add_foreign(world, "mailer", {}, project="other")
    world.services["worker"]["container_name"] = "mailer"
    monkeypatch.setattr(world.web1.docker, "get", fail)
    ends(world.deploy(), 2, "diff mailer")


def test_changed_volume_names_the_files(world):
    upload(world, *world.web1.docker.running("db"))
    world.source = replace(world.source, volumes={"db": {"name": "shop_db", "driver": "nfs"}})
    world.build("db")
    ends(world.deploy("db"), 2, "[changed-volume]", "rm shop-db-1", "no volume: /media")


@pytest.mark.parametrize("mount", [FOLDER, NAMED_VOLUME])
def test_container_of_plain_compose_on_other_data_is_named_with_its_files(empty, mount):
    world = empty
    world.services["db"]["volumes"] = [mount]
    ends(world.deploy(), 0)
    world.web1.docker.remove_container("shop-db-1", force=True)
    upload(world, add_foreign(world, "db", {"/data": ("/home/ann/data", True)}))
    ends(check(world), 1, "rm --force db", "no volume: /media")
    ends(world.deploy(), 2 if mount is FOLDER else 0, "rm --force db", "no volume: /media")
