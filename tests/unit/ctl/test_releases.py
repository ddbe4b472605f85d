"""Whole releases on simulated hosts: what a command reports is what runs, and the way back works."""

from contextlib import closing

import pytest

from rosterd_ctl.state.history import Outcome
from rosterd_node.lock import protocol
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.sequences import violation
from tests.simulation.releases.world import ANONYMOUS_VOLUME, FOLDER, NAMED_VOLUME, UPLOADS, Accident, World, site
from tests.unit.ctl.endings import ending

SWITCHED = "the new version gets all requests"


@pytest.fixture
def empty(tmp_path):
    with closing(World(tmp_path)) as world:
        yield world


@pytest.fixture
def world(empty):
    """`app1` runs."""
    ends(empty.deploy(), 0)
    return empty


def ends(command, exit_code, *words):
    assert command.exit_code == exit_code, command.output
    for word in words:
        assert word in command.last_line, command.output
    return command


def release(world):
    world.build()
    ends(world.deploy(), 0)


@pytest.mark.parametrize("host", ["web1", "web2"])
def test_lost_connection_is_no_failure_of_the_site(world, host):
    world.build()
    command = ends(world.deploy(accidents=[Accident(SWITCHED, world.machines[host].cut_off)]), 1)
    assert host in ending(command).why
    assert "web has failed" not in command.output


def test_site_that_has_failed_is_named_although_a_host_is_lost_in_its_undo(world):
    world.build(web=Behaviour.FAILS_REQUESTS)
    command = ends(world.deploy(accidents=[Accident("the last log lines", world.web2.cut_off)]), 1)
    assert "web has failed" in ending(command).why


def test_what_happens_during_a_long_build_is_in_the_plan(world):
    def lose_the_worker():
        of_worker = {"label": ["com.docker.compose.service=worker"]}
        for container in world.web1.docker.containers(all=True, filters=of_worker):
            world.web1.docker.remove_container(container["Id"], force=True)
        world.scheduler.sleep(30)

    ends(world.deploy(in_build=lose_the_worker), 0, "done: release 2")


def test_a_host_that_returns_after_a_hotfix_gets_no_request(empty):
    world = empty
    world.hosts = ["web2", "web1"]
    ends(world.deploy(), 0)
    world.web2.power_off()
    world.hosts = ["web1"]
    release(world)
    world.web2.come_back()
    world.wait(5)
    assert (world.served(), world.running("worker")) == ({"app2"}, ["app1", "app2"])
    assert "shop-worker-1 on web2" in ends(world.deploy(), 0).output
    assert world.running("web") == world.running("worker") == ["app2"]


@pytest.mark.parametrize("moment", ["web: switch", SWITCHED, "worker: watching", "draining"])
def test_a_rollback_that_has_died_reaches_its_target_when_it_is_repeated(world, moment):
    release(world)
    ends(world.roll_back(accidents=[Accident(moment, world.kill)]), None)
    ends(world.roll_back(), 0)
    assert (world.served(), world.running("worker")) == ({"app1"}, ["app1"])
    ends(world.roll_back(), 0)
    assert world.served() == {"app2"}


def test_a_rollback_takes_the_site_back_while_the_worker_crashes_in_both_versions(world):
    release(world)
    world.web1.docker.broken.add("worker")
    assert "rosterctl logs worker" in ending(ends(world.roll_back(), 1, "only a part of", "worker")).next
    assert world.served() == {"app1"}
    assert world.history().releases[-1].outcome is Outcome.PARTIAL


def test_the_old_version_runs_after_a_prune_during_a_bad_release(empty):
    world = empty
    world.services["web"]["volumes"] = [UPLOADS]
    ends(world.deploy(), 0)
    (pruned,) = world.web1.docker.running("web")
    world.build(web=Behaviour.FAILS_REQUESTS)
    ends(world.deploy(accidents=[Accident(SWITCHED, world.prune)]), 1, "undone")
    assert world.served() == {"app1"}
    assert pruned not in world.web1.docker.all()


@pytest.mark.parametrize("lost", ["image", "ledger"])
def test_the_date_of_an_image_outlasts_its_container(empty, tmp_path, lost):
    world, docker = empty, empty.web1.docker
    world.images["db"]["Created"] = "2026-06-01T00:00:00Z"
    ends(world.deploy(), 0)
    (database,) = docker.running("db")
    docker.remove_container(database.id, force=True)
    if lost == "image":
        docker.prune_images()
    else:
        first, second = tmp_path.rglob("ledger.json")
        first.unlink()
        second.unlink()
    world.build("db")
    assert "2026-06-01" in ends(world.deploy("db", is_dry_run=True), 0).output


def test_a_rollback_sends_an_image_that_the_hosts_have_lost(world):
    release(world)
    world.prune()
    assert "sending" in ends(world.roll_back(), 0).output
    assert world.served() == {"app1"}


def test_a_dry_run_refuses_a_rollback_whose_image_is_lost_everywhere(world):
    release(world)
    world.prune()
    world.laptop.docker.prune_images()
    ends(world.roll_back(is_dry_run=True), 2, "image")


def test_a_database_that_compose_has_put_on_another_folder_is_named(empty):
    world, docker = empty, empty.web1.docker
    world.services["db"]["volumes"] = [FOLDER]
    ends(world.deploy(), 0)
    docker.tag(docker.running("db")[0].image["Id"], "db", "latest")
    docker.remove_container("shop-db-1", force=True)
    database = {"image": "db:latest", "volumes": [FOLDER | {"source": "/home/ann/data"}]}
    docker.compose_create({"name": "shop", "services": {"db": database}, "volumes": {}}, "db", 1)
    docker.start("shop-db-1")
    ends(world.deploy(), 2, "/home/ann/data", "/projects/shop/data/data", "rm --force")
    docker.remove_container("shop-db-1", force=True)
    ends(world.deploy(), 0)
    assert docker.running("db")[0].mounts["/data"][0].endswith("/projects/shop/data/data")


@pytest.mark.parametrize("volume", [NAMED_VOLUME, ANONYMOUS_VOLUME], ids=["named", "anonymous"])
def test_a_volume_that_is_gone_is_created_anew_only_on_request(empty, volume):
    world = empty
    world.services["db"]["volumes"] = [volume]
    ends(world.deploy(), 0)
    world.web1.docker.stop("shop-db-1")
    world.prune(volumes=True)
    ends(world.deploy(), 2, "--new-data")
    ends(world.deploy(allows_new_data=True), 0)
    assert world.running("db") == ["db1"]


def test_a_migration_that_hangs_outlasts_a_cancel_and_a_rollback(world):
    release(world)
    world.build(migrate=Behaviour.RUNS)
    command = ends(world.deploy(accidents=[Accident("migrate | this is app3", world.cancel)]), 1, "migrate")
    assert "stop shop-migrate-" in ending(command).next
    ends(world.roll_back(insists=True), 0)
    assert (world.served(), world.running("migrate")) == ({"app1"}, ["app3"])


def test_a_cancelled_job_switches_back_before_it_is_killed(world):
    world.build()
    accidents = [Accident("worker: watching", world.cancel), Accident("web: interrupted", world.kill)]
    ends(world.deploy(accidents=accidents), None)
    assert (world.served(), world.running("worker")) == ({"app1"}, ["app1"])


def test_a_host_that_cannot_record_the_release_is_named(world):
    world.web2.docker.path_of("/var/lib/rosterctl/projects/shop/.ledger.json.new").mkdir()
    world.build()
    ends(world.deploy(), 1, "web2", "Is a directory")
    assert world.served() == {"app1"}


def test_the_plan_says_that_a_drain_ends(world):
    world.balancer.drained.update(world.web2.docker.running("web"))
    world.build()
    assert "web is drained on web2" in ends(world.deploy(is_dry_run=True), 0).output


def test_a_site_that_a_dead_run_has_added_goes_with_its_release(world):
    world.services["admin"] = site("admin")
    world.build()
    ends(world.deploy(accidents=[Accident("worker: watching", world.kill)]), None)
    ends(world.roll_back(), 0, "undone")
    assert not world.running("admin")


def test_a_repeated_rollback_stops_what_a_partial_one_has_left(world):
    world.services["admin"] = site("admin")
    release(world)
    world.web1.docker.broken.add("worker")
    ends(world.roll_back(), 1)
    world.web1.docker.broken.clear()
    ends(world.roll_back(), 0)
    assert (world.running("admin"), world.running("worker")) == ([], ["app1"])


def test_a_host_that_returns_with_the_current_version_is_not_forgotten(world):
    world.web2.cut_off()
    world.hosts = ["web1"]
    world.build()
    ends(world.deploy("worker"), 0)
    world.web2.come_back()
    ends(world.deploy(), 0)
    assert world.running("web") == ["app2"]


def test_the_version_that_a_guard_brings_back_after_a_power_cut_is_not_retired(empty):
    world = empty
    world.services["web"]["volumes"] = [UPLOADS]
    ends(world.deploy(), 0)
    world.build()
    power_cut = Accident(lambda: world.history().releases[-1].outcome is Outcome.FINISHING, world.web1.power_off)
    ends(world.deploy(accidents=[power_cut]), 1, "unfinished")
    world.web1.come_back()
    world.wait(20)
    assert world.served() == {"app1"}


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_sequence_of_accidents_breaks_no_law(seed):
    if broken := violation(seed):
        pytest.fail(broken)


def with_job(world, **keys):
    """Return the container of a job that has outlasted its release."""
    world.build("tool")
    world.services["job"] = {"image": "tool", **keys}
    ends(world.deploy(), 0)
    (container,) = world.web1.docker.running("job")
    return container


def test_a_job_with_a_volume_may_end(world):
    job = with_job(world, volumes=[UPLOADS])
    job.end(0)
    job.image["Behaviours"]["job"] = Behaviour.COMPLETES
    release(world)


def test_a_job_that_ends_during_a_release_is_not_run_again(world):
    job = with_job(world)
    world.build()
    ends(world.deploy("web", accidents=[Accident("web: switch", lambda: job.end(0))]), 0)
    assert not world.running("job")


def test_a_rollback_goes_back_once_a_partial_undo_has_healed(world):
    release(world)
    (database,) = world.web1.docker.running("db")
    database.behaviour, database.changes_at = Behaviour.CRASHES, world.scheduler.now
    world.build(web=Behaviour.FAILS_REQUESTS)
    assert "rosterctl logs db" in ending(ends(world.deploy(), 1, "db")).next
    database.behaviour = Behaviour.RUNS
    world.wait(30)
    ends(world.roll_back(insists=True), 0)
    assert world.served() == {"app1"}


@pytest.mark.parametrize(
    ("flaw", "cause"),
    [
        ({"web": Behaviour.FAILS_REQUESTS}, "its requests fail"),
        ({"web": Behaviour.FAILS_CHECKS}, "fails its health check"),
        ({"worker": Behaviour.CRASHES}, "worker has ended"),
        ({"migrate": Behaviour.CRASHES}, "migrate has failed"),
    ],
)
def test_a_failed_release_ends_with_what_runs_and_its_own_cause(world, flaw, cause):
    world.build(**flaw)
    command = ends(world.deploy(), 1)
    assert command.last_line == "release 2 of shop is undone"
    assert "web and worker run release 1" in ending(command).now
    assert cause in ending(command).why


@pytest.mark.parametrize("command", [World.deploy, World.roll_back, World.restart, World.down])
def test_a_host_before_the_last_release_is_refused_until_it_is_upgraded(world, command):
    world.build()
    ends(world.deploy(), 0)
    world.build()
    world.web2.version = "0.12.0"
    history = world.history()
    ends(command(world), 2, "web2 is older than 0.13.0", "`rosterctl setup`")
    assert (world.history(), world.served()) == (history, {"app2"})
    world.web2.version = "0.13.0"
    ends(command(world), 0)


@pytest.mark.parametrize("version", ["dev", "0-prod"])
def test_a_host_without_a_version_in_its_label_is_judged_by_its_lock(world, monkeypatch, version):
    world.web1.version = world.web2.version = version
    ends(world.restart(), 0)
    monkeypatch.setattr(protocol, "VERSION", 1)
    ends(world.restart(), 2, "is older than 0.13.0", "`rosterctl setup`")
