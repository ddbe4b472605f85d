"""A renamed worker or backup needs no manual step, and only a release makes two services companions."""

from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.rename_sequences import advised_stops, reboot, rename, stop_as_advised, watch_writers
from tests.simulation.releases.world import ANONYMOUS_VOLUME, FOLDER, NAMED_VOLUME, UPLOADS, Accident, World, site
from tests.unit.ctl.advised import as_advised, check, ends

pytestmark = pytest.mark.stored_data


@pytest.fixture
def empty(tmp_path):
    """The file has a backup of the database's volume, and a worker that shares the site's uploads."""
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        world.ports |= {"db": (5432,), "backup": ()}
        world.build("backup")
        world.services["backup"] = {"image": "backup", "restart": "always", "volumes": [NAMED_VOLUME]}
        world.services["db"]["restart"] = "always"
        world.services["worker"] |= {"restart": "always", "volumes": [UPLOADS]}
        world.services["web"]["volumes"] = [UPLOADS]
        world.clashes = watch_writers(world)
        yield world
        assert not world.clashes


@pytest.fixture
def world(empty):
    ends(empty.deploy(), 0)
    return empty


def running(world, *names):
    """Return the restart policy of each of these services that runs."""
    return {name: container.policy for name in names for container in world.web1.docker.running(name)}


def backups(world):
    return running(world, "backup", "restic")


def workers(world):
    return running(world, "worker", "jobs")


def move(world, old, new, target):
    rename(world, old, new)
    world.services[new]["volumes"] = [world.services[new]["volumes"][0] | {"target": target}]


# --- a backup ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("named", [(), ("restic",)])
@pytest.mark.parametrize("target", ["/data", "/source"])
def test_backup_is_replaced_in_one_deploy(world, target, named):
    move(world, "backup", "restic", target)
    ends(world.deploy(*named), 0, "stop before restic starts")
    reboot(world)
    assert backups(world) == {"restic": "always"}
    assert "backup" not in world.history().services
    ends(check(world), 0)


def test_rollback_past_the_rename_of_a_backup_keeps_the_new_one(world):
    rename(world, "backup", "restic")
    world.services["restic"]["command"] = ["restic", "backup"]
    world.build()
    ends(world.deploy(), 0)
    restic = world.web1.docker.running("restic")
    assert "left-out-service" in ends(world.roll_back(yes=False), 0).ids
    assert (world.served(), world.web1.docker.running("restic"), world.running("backup")) == ({"app1"}, restic, [])
    ends(check(world), 0)


def test_rollback_brings_back_a_backup_without_a_rival(world):
    del world.services["backup"]
    world.build()
    ends(world.deploy(), 0)
    assert "left-out-service" not in ends(world.roll_back(), 0).ids
    assert backups(world) == {"backup": "always"}


@pytest.mark.parametrize("flaw", ["web", "restic"])
def test_undo_keeps_the_backup_that_has_started(world, flaw):
    rename(world, "backup", "restic")
    world.build(**{flaw: Behaviour.CRASHES})
    world.build("backup", **{flaw: Behaviour.CRASHES})
    ends(world.deploy(), 1, "backup stays stopped")
    reboot(world)
    assert backups(world) == {"restic": "always"}


def test_backup_that_fails_at_once_is_not_taken_back(world):
    def crash():
        world.web1.docker.running("restic")[0].end(1)

    rename(world, "backup", "restic")
    ends(world.deploy(accidents=[Accident(lambda: world.running("restic"), crash)]), 1)
    assert backups(world) == {"restic": "always"}


def test_rollback_after_that_undo_keeps_the_backup_that_runs(world):
    world.build()
    ends(world.deploy(), 0)
    rename(world, "backup", "restic")
    world.build(web=Behaviour.CRASHES)
    ends(world.deploy(), 1)
    ends(world.roll_back(insists=True), 0, "[left-out-service]")
    assert (world.served(), backups(world)) == ({"app1"}, {"restic": "always"})


def test_backup_of_an_undone_release_is_the_users_to_stop_and_can_return(world):
    rename(world, "backup", "restic")
    world.build(web=Behaviour.CRASHES)
    ends(world.deploy(), 1)
    ends(as_advised(world, world.restart, "backup"), 0)
    assert backups(world) == {"backup": "always"}
    world.build()
    ends(world.deploy(), 0, "stop before restic starts")
    assert backups(world) == {"restic": "always"}
    assert "restic" in world.history().services


def test_backup_returns_if_its_successor_is_a_worker(world):
    rename(world, "backup", "restic")
    world.services["restic"]["x-rosterd"] = {"kind": "worker"}
    world.build("backup", restic=Behaviour.CRASHES)
    ends(world.deploy(), 1, "stopping backup", "is undone")
    assert backups(world) == {"backup": "always"}


RELIANCES = {
    "route": ("backup", {"labels": {"rosterd.hosts": "files", "rosterd.port": "80"}, "x-rosterd": {"kind": "data"}}),
    "port": ("backup", {"image": "db"}),
    "depends_on": ("web", {"depends_on": {"backup": {"condition": "service_started"}}}),
    "url": ("web", {"environment": {"STORE": "http://backup:9000?secure=no"}}),
    "bare name": ("web", {"environment": {"STORES": "other,backup"}}),
    "command": ("worker", {"command": ["worker", "--host", "backup"]}),
    "link": ("worker", {"links": ["backup:files"]}),
    "alias": ("web", {"environment": {"STORE": "files:9000"}}),
}


@pytest.mark.parametrize("reliance", RELIANCES)
def test_data_service_on_which_something_may_rely_is_refused_as_a_database_is(empty, reliance):
    world, (name, keys) = empty, RELIANCES[reliance]
    world.source.data = ["db", "backup"]
    world.services["backup"]["container_name"] = "files"
    plain = dict(world.services[name])
    world.services[name] |= keys
    ends(world.deploy(), 0)
    world.services[name] = plain
    world.source.data = ["db", "restic"]
    rename(world, "backup", "restic")
    del world.services["restic"]["container_name"]
    world.build()
    ends(as_advised(world, world.deploy), 0)
    ends(world.roll_back(), 2, "beside restic")


def test_rollback_judges_a_backup_by_its_target(world):
    world.services["web"]["environment"] = {"STORE_HOST": "backup"}
    ends(world.deploy(), 0)
    rename(world, "backup", "restic")
    world.services["web"]["environment"] = {"STORE_HOST": "restic"}
    ends(as_advised(world, world.deploy), 0)
    ends(world.roll_back(2), 2, "beside restic")
    ends(world.roll_back(1), 0, "[left-out-service]")


# --- a worker ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("target", ["/uploads", "/media"])
def test_worker_is_renamed_and_rolled_back(world, target):
    move(world, "worker", "jobs", target)
    ends(world.deploy(), 0, "stop before jobs starts")
    assert workers(world) == {"jobs": "always"}
    ends(world.roll_back(), 0, "stop before worker starts")
    assert workers(world) == {"worker": "always"}


def test_worker_runs_until_its_successor_is_due(world):
    seen = []
    rename(world, "worker", "jobs")
    world.build()
    ends(world.deploy(accidents=[Accident("jobs: start", lambda: seen.append(workers(world)))]), 0)
    assert seen == [{"worker": "always"}]


@pytest.mark.parametrize("flaw", ["jobs", "web", "migrate"])
def test_undo_brings_the_worker_back(world, flaw):
    before = world.web1.docker.running("worker")
    rename(world, "worker", "jobs")
    world.build(**{flaw: Behaviour.FAILS_REQUESTS if flaw == "web" else Behaviour.CRASHES})
    ends(world.deploy(), 1, "is undone")
    assert (workers(world), world.web1.docker.running("worker")) == ({"worker": "always"}, before)


@pytest.mark.parametrize("kind", ["site", "migration", "data"])
@pytest.mark.parametrize("fails", [False, True])
def test_worker_makes_way_for_any_kind(world, kind, fails):
    new = site("new") if kind == "site" else {"image": "app", "x-rosterd": {"kind": kind}}
    world.services["new"] = new | {"volumes": [UPLOADS]}
    rename(world, "worker", "jobs")
    behaviours = {"new": Behaviour.COMPLETES} if kind == "migration" else {}
    world.build(**behaviours, jobs=Behaviour.CRASHES if fails else Behaviour.RUNS)
    ends(world.deploy(), int(fails), "new: stopping worker")
    assert workers(world) == {"worker" if fails else "jobs": "always"}
    assert bool(world.running("new")) is (kind == "data" or (kind == "site" and not fails))


def test_rollback_that_goes_on_without_the_old_worker_keeps_the_new_one(world):
    rename(world, "worker", "jobs")
    world.build()
    ends(world.deploy(), 0)
    world.web1.docker.broken.add("worker")
    ends(world.roll_back(), 1, "going on without worker")
    assert (world.served(), workers(world)) == ({"app1"}, {"jobs": "always"})
    world.web1.docker.broken.clear()
    ends(world.roll_back(), 0)
    assert workers(world) == {"worker": "always"}


def test_rollback_that_gives_up_another_worker_does_not_start_the_stopped_one(empty):
    world = empty
    world.services["mailer"] = {"image": "app", "restart": "always"}
    ends(world.deploy(), 0)
    rename(world, "worker", "jobs")
    world.build()
    ends(world.deploy(), 0)
    world.web1.docker.broken.add("mailer")
    ends(world.roll_back(), 1, "going on without mailer")
    assert workers(world) == {"worker": "always"}


@pytest.mark.parametrize("kind", ["app", "backend"])
def test_worker_that_gets_a_sites_requests_is_the_users_to_stop(empty, kind):
    world = empty
    rename(world, "worker", "api")
    world.build("api")
    world.services["api"] |= {"image": "api", "x-rosterd": {"kind": "app"} if kind == "app" else {}}
    world.source.data = ["db", "backup"]
    ends(world.deploy(), 0)
    rename(world, "api", "backend")
    assert advised_stops(ends(world.deploy(), 2)) == ["shop-api-1"]


def test_worker_whose_own_volume_goes_to_a_data_service_is_the_users_to_stop(empty):
    world = empty
    del world.services["web"]["volumes"]
    ends(world.deploy(), 0)
    rename(world, "worker", "jobs")
    world.services["jobs"]["x-rosterd"] = {"kind": "data"}
    assert advised_stops(ends(world.deploy(), 2)) == ["shop-worker-1"]


def test_named_deploy_stops_no_worker_that_is_not_in_its_way(world):
    move(world, "worker", "jobs", "/media")
    ends(world.deploy("jobs", yes=False), 0)
    assert list(workers(world)) == ["worker", "jobs"]
    world.clashes.clear()


# --- a run that dies -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("moment", ["restic: stopping", "restic: watching", "jobs: stopping", "jobs: watching", 8, 12])
def test_run_that_dies_leaves_one_worker_and_the_next_one_ends_the_rename(world, moment):
    rename(world, "backup", "restic")
    rename(world, "worker", "jobs")
    world.deploy(accidents=[Accident(moment, world.kill)])
    world.wait(70)
    assert list(workers(world).values()) == ["always"]
    world.restart("web")  # it only ends that release
    assert list(backups(world).values()) == list(workers(world).values()) == ["always"]
    ends(world.deploy(), 0)
    assert backups(world) | workers(world) == {"restic": "always", "jobs": "always"}


# --- companions ----------------------------------------------------------------------------------------------------


@pytest.fixture(params=[NAMED_VOLUME, FOLDER], ids=["volume", "folder"])
def upgraded(request, empty):
    """Both names have run on two volumes, also in an undone release. Then db has gone."""
    world = empty
    del world.services["backup"]
    world.source.volumes["old"] = {"name": "shop_old"}
    world.services["db"]["volumes"] = [NAMED_VOLUME | {"source": "old"}]
    world.services["postgres"] = world.services["db"] | {"volumes": [request.param]}
    ends(world.deploy(), 0)
    world.build(web=Behaviour.CRASHES)
    ends(world.deploy(), 1)
    del world.services["db"]
    world.services["migrate"]["depends_on"] = {"postgres": {"condition": "service_started"}}
    world.build()
    ends(world.deploy(), 0)
    return world


def test_databases_that_ran_on_two_volumes_are_rivals_on_one(upgraded):
    world = upgraded
    rename(world, "postgres", "db")
    world.build()
    ends(as_advised(world, world.deploy), 0)
    ends(world.roll_back(), 2, "beside db")


def test_status_names_those_databases_if_something_else_starts_both(upgraded):
    world = upgraded
    rename(world, "postgres", "db")
    world.build(web=Behaviour.CRASHES)
    ends(as_advised(world, world.deploy), 1)
    reboot(world)
    assert stop_as_advised(world, ends(world.restart("postgres"), 2))
    world.web1.docker.start("shop-db-1")
    assert not world.clashes
    world.web1.docker.start("shop-postgres-1")
    ends(check(world), 1, "shop-postgres-1 and shop-db-1 on web1 both write")
    world.clashes.clear()


def test_new_database_does_not_get_a_volume_that_the_file_only_means_to_free(world):
    world.services["postgres"] = dict(world.services["db"])
    world.services["db"]["volumes"] = [FOLDER]
    ends(world.deploy(), 2, "beside shop-db-1", "`rosterctl deploy db`")
    world.web1.docker.stop("shop-db-1")
    ends(world.deploy(), 2, "beside shop-db-1")


def test_database_that_takes_over_a_volume_drops_its_rival_from_the_release(empty):
    world = empty
    world.services["postgres"] = world.services["db"] | {"volumes": [FOLDER | {"target": "/new"}]}
    ends(world.deploy(), 0)
    world.services["db"]["volumes"] = world.services.pop("postgres")["volumes"]
    ends(as_advised(world, world.deploy, "db"), 0)
    ends(world.restart("postgres"), 2)


def test_backup_of_an_undone_release_stays_a_companion_of_a_replaced_database(empty):
    world, backup = empty, empty.services.pop("backup")
    ends(world.deploy(), 0)
    world.services["backup"] = backup
    world.build(web=Behaviour.CRASHES)
    ends(world.deploy(), 1)
    del world.services["backup"]
    for _ in range(2):
        world.build("db")
        ends(world.deploy("db"), 0)
    assert backups(world) == {"backup": "always"}


# --- replicas ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("mount", [NAMED_VOLUME, FOLDER])
def test_script_is_stopped_by_replicas_on_one_volume(empty, mount):
    empty.services["db"] |= {"scale": 2, "volumes": [mount]}
    (question,) = ends(empty.deploy(yes=False), 2, "`x-rosterd: {accept: [shared-data]}`").lines_of("shared-data")
    assert not empty.running("db")
    ends(empty.deploy(), 0)
    names = [container.name for container in empty.web1.docker.running("db")]
    assert question.startswith(f"attention: db: {' and '.join(names)} ")
    for command in (empty.deploy, empty.roll_back, partial(empty.restart, "db")):
        empty.build()
        ends(command(yes=False), 0)
    empty.build("db")
    ends(empty.deploy("db", yes=False), 2, "[shared-data]")


def test_person_is_asked_about_those_replicas(empty, monkeypatch):
    empty.services["db"]["scale"] = 2
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True, readline=lambda: "n\n"))
    ends(empty.deploy(yes=False), 2, "[shared-data]")
    assert not empty.running("db")


def test_replicas_are_warned_of_the_anonymous_volume_that_they_would_inherit(empty):
    empty.services["db"]["volumes"] = [ANONYMOUS_VOLUME]
    ends(empty.deploy(), 0)
    empty.services["db"]["scale"] = 2
    ends(empty.deploy("db"), 0, "shop-db-2 and shop-db-3")
    assert [container.name for container in empty.web1.docker.running("db")] == ["shop-db-2", "shop-db-3"]


@pytest.mark.parametrize(
    ("name", "keys"),
    [
        ("worker", {}),
        ("db", {"volumes": [ANONYMOUS_VOLUME]}),
        ("backup", {"volumes": [NAMED_VOLUME | {"read_only": True}], "x-rosterd": {"kind": "data"}}),
        ("backup", {"x-rosterd": {"accept": ["shared-data"]}}),
    ],
)
def test_replicas_that_share_no_data_or_do_so_on_purpose_get_no_warning(empty, name, keys):
    empty.services[name] |= {"scale": 2, **keys}
    assert "shared-data" not in ends(empty.deploy(), 0).ids


def test_twin_of_a_database_is_a_question_until_both_run(world):
    world.services["analytics"] = dict(world.services["db"])
    ends(world.deploy(yes=False), 2, "beside db", "[shared-data]")
    assert not world.running("analytics")
    ends(world.deploy(), 0)
    world.build("db")
    for command in (world.deploy, world.roll_back, partial(world.deploy, "db"), partial(world.restart, "analytics")):
        world.build()
        ends(command(yes=False), 0)
    world.web1.docker.stop("shop-analytics-1")
    ends(world.deploy(yes=False), 2, "[shared-data]")
    world.services["analytics"]["x-rosterd"] = {"accept": ["shared-data"]}
    ends(world.deploy(yes=False), 0)


@pytest.mark.parametrize("keys", [{"command": ["backup"]}, {"entrypoint": ["backup"]}, {"volumes": [FOLDER]}])
def test_backup_from_the_image_of_a_database_and_a_second_database_are_no_twins(empty, keys):
    scripts = UPLOADS | {"target": "/docker-entrypoint-initdb.d"}
    empty.services["other"] = empty.services["db"] | keys
    for name in ("db", "other"):
        empty.services[name]["volumes"] = [*empty.services[name]["volumes"], scripts]
    ends(empty.deploy(yes=False, is_dry_run=True), 0)
    assert "shared-data" not in empty.command.ids


def test_store_with_any_port_is_neither_stopped_nor_left_out(empty):
    empty.ports["backup"] = (7700,)
    ends(empty.deploy(), 0)
    rename(empty, "backup", "restic")
    empty.build()
    ends(as_advised(empty, empty.deploy), 0)
    ends(empty.roll_back(), 2, "[renamed-service]")
    assert backups(empty) == {"restic": "always"}
