"""Releases with a snapshot on a simulated host. Each version of the site writes its name into the data at its start."""

import json
from functools import partial

import pytest

from rosterd_ctl.commands import needs, restore_snapshot, snapshots
from rosterd_ctl.remote.running import ONE_OFF, lock_name, project_folder
from rosterd_ctl.state.drift import drift
from rosterd_node.lock import copier, warden
from rosterd_node.lock.snapshots import BEFORE_RELEASE, RESTORING, TAKEN_BY, Store
from tests.simulation.releases.connection import REGISTRAR
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import PROJECT, UPLOADS, Accident
from tests.unit.ctl.copying import LABELS, SNAPSHOTS


@pytest.fixture
def world(copying_world):
    world = copying_world
    world.services = {
        "web": {"image": "app", "labels": LABELS, "volumes": [UPLOADS], "x-rosterd": {"snapshot": "true"}},
        "reader": {"image": "db", "volumes": [UPLOADS | {"read_only": True}]},
    }
    assert world.deploy().exit_code == 0, world.command.output
    world.build(web=Behaviour.FAILS_CHECKS)
    return world


def assert_old_runs_on(world, *data):
    assert (world.running("web"), world.running("reader")) == (["app1"], ["db1"]), world.command.output
    assert {path.name for path in world.web1.docker.path_of("shop_uploads").iterdir()} == set(data)


def test_a_release_that_fails_unvisited_is_undone_with_its_data(world):
    assert world.deploy().exit_code == 1
    assert_old_runs_on(world, "app1")


def test_no_snapshot_is_taken_while_a_job_may_write(world):
    docker = world.web1.docker
    (site,) = docker.running("web")
    job = docker.add(
        "job", site.image["Id"], labels=site.labels | {ONE_OFF: "True"}, mounts=site.mounts, status="running"
    )
    refused = world.deploy()
    assert (refused.exit_code, "--stop job`" in refused.last_line) == (2, True)
    job.end(0)
    assert world.deploy().exit_code == 1


def test_a_restart_pushes_no_snapshot_out(world):
    folder = world.web1.docker.path_of(SNAPSHOTS)
    before = sorted(folder.iterdir())
    assert (world.restart().exit_code, sorted(folder.iterdir())) == (0, before)


def test_the_data_stays_unless_the_balancer_vouches(world):
    world.balancer.vouches = False
    assert "restore-snapshot 2" in world.deploy().output
    assert_old_runs_on(world, "app1", "app2")


def test_the_data_stays_if_a_service_may_have_called_the_site(world):
    world.services["reader"]["environment"] = {"API": "http://web/"}
    assert "restore-snapshot 2" in world.deploy().output
    assert_old_runs_on(world, "app1", "app2")


def test_neither_guard_nor_recovery_restores(world):
    world.deploy(accidents=[Accident("waiting up to", world.kill)])
    world.wait(60)
    assert "rosterctl snapshots" in world.roll_back().output
    assert_old_runs_on(world, "app1", "app2")


def test_no_new_version_starts_without_its_snapshot(world):
    world.build()
    world.is_disk_full = lambda: True
    assert world.deploy().exit_code == 1
    assert_old_runs_on(world, "app1")


def test_a_guard_starts_nothing_until_the_data_is_whole(world, tmp_path):
    docker, swaps = world.web1.docker, tmp_path / "swaps.json"
    (web,), (reader,) = docker.running("web"), docker.running("reader")
    docker.add(lock_name(PROJECT), web.image["Id"])
    docker.stop(web.id)
    old = {container.id: {"policy": {"Name": "no"}, "since": ""} for container in (web, reader)}
    swaps.write_text(json.dumps([{"old": old, "new": []}]))
    docker.path_of(f"{SNAPSHOTS}/{RESTORING}").write_text("1")
    (docker.path_of("shop_uploads") / "half").touch()

    def boot():
        warden.keep_watch(docker, docker.path_of(project_folder(PROJECT)), swaps, (), None)

    with pytest.raises(copier.HalfRestored, match=reader.name):
        boot()
    docker.stop(reader.id)
    world.is_disk_full = lambda: True
    with pytest.raises(copier.HalfRestored):
        boot()
    assert not world.running("web")
    world.is_disk_full = lambda: False
    world.scheduler.spawn(boot, world.web1.system)
    world.wait(5)
    assert_old_runs_on(world, "app1")


def test_snapshots_are_listed_while_the_project_is_locked(world):
    world.deploy()
    docker = world.web1.docker
    docker.start(docker.add(lock_name(PROJECT), REGISTRAR).id)
    listing = world.run(needs.SNAPSHOTS, snapshots.show)
    assert listing.exit_code == 0, listing.output
    rows = [line.split()[:3] for line in listing.output.splitlines()[1:]]
    assert rows == [[number, "web1", "web"] for number in "123"]


def restore(world, number, *, starts=True, **options):
    return world.run(needs.RESTORE_SNAPSHOT, partial(restore_snapshot.restore, number=number, starts=starts), **options)


@pytest.fixture
def upgraded(world):
    """Release 2 serves, and snapshot 2 has the data of release 1."""
    world.build()
    assert world.deploy().exit_code == 0
    return world


def test_restore_ends_once_the_site_serves(upgraded):
    done = restore(upgraded, 2)
    assert (done.exit_code, upgraded.served()) == (0, {"app3"}), done.output
    assert done.last_line.startswith("done: ")


@pytest.mark.parametrize("behaviour", [Behaviour.FAILS_CHECKS, Behaviour.CRASHES])
def test_restore_fails_if_the_site_cannot_serve_and_names_the_way_back(upgraded, behaviour):
    (site,) = upgraded.web1.docker.running("web")
    site.image["Behaviours"][site.command] = behaviour  # from its next start on
    done = restore(upgraded, 2)
    assert (done.exit_code, upgraded.served()) == (1, set()), done.output
    assert "done" not in done.output
    assert "restore-snapshot 3" in done.last_line


@pytest.mark.parametrize(("behaviour", "exit_code"), [(Behaviour.RUNS, 0), (Behaviour.CRASHES, 1)])
def test_restore_sees_a_crash_of_a_site_that_is_closed(upgraded, behaviour, exit_code):
    docker = upgraded.web1.docker
    docker.remove_container(docker.running("reader")[0].id, force=True)  # waiting for it would hide the fault
    (site,) = docker.running("web")
    upgraded.balancer.drained.add(site)
    site.image["Behaviours"][site.command] = behaviour
    assert restore(upgraded, 2).exit_code == exit_code, upgraded.command.output


def test_restore_without_a_start_starts_no_writer(upgraded):
    done = restore(upgraded, 2, starts=False)
    assert (done.exit_code, upgraded.running("web"), upgraded.running("reader")) == (0, [], ["db1"]), done.output
    assert {path.name for path in upgraded.web1.docker.path_of("shop_uploads").iterdir()} == {"app1"}
    assert (restore(upgraded, 2).exit_code, upgraded.running("web")) == (0, []), "it stays stopped for the rollback"


def test_restore_is_refused_if_it_would_stop_more_than_was_agreed(upgraded):
    docker = upgraded.web1.docker
    (site,) = docker.running("web")
    job = partial(docker.add, "job", site.image["Id"], mounts=site.mounts, status="running")
    assert restore(upgraded, 2, accidents=[Accident("this stops", job)]).exit_code == 2
    assert (docker.path_of("shop_uploads") / "app3").exists()


def release_snapshots(world):
    """Return the release whose data each snapshot has, by its number."""
    copies = Store(world.web1.docker.path_of(SNAPSHOTS), {}).copies()
    return {copy.number: copy.release for copy in copies if copy.reason == BEFORE_RELEASE}


def break_first_version(world, behaviour=Behaviour.FAILS_CHECKS):
    """As if it could not read what a later version has made of the data."""
    docker = world.web1.docker
    for listed in docker.images():
        if (image := docker.inspect_image(listed["Id"]))["Version"] == "app1":
            image["Behaviours"]["web"] = behaviour


@pytest.mark.parametrize("is_from_old_host", [False, True])
def test_failed_rollbacks_push_out_only_each_others_snapshots_and_never_the_first(upgraded, is_from_old_host):
    if is_from_old_host:
        for file in upgraded.web1.docker.path_of(SNAPSHOTS).glob(f"*/{TAKEN_BY}"):
            file.unlink()
    break_first_version(upgraded)
    for _ in range(5):
        assert upgraded.roll_back().exit_code == 1
        assert upgraded.restart().exit_code == 0  # it is kept, but has no snapshot
    assert list(release_snapshots(upgraded)) == [1, 2, 3, 7, 9, 11]


def test_kept_releases_leave_three_snapshots(world):
    world.deploy()
    for _ in range(3):
        world.build()
        assert world.deploy().exit_code == 0
    assert list(release_snapshots(world)) == [4, 5, 6]


def problems(world):
    def survey(session):
        seen = session.survey()
        found.extend(drift(seen.states, seen.history))

    found = []
    world.run(needs.SNAPSHOTS, survey)
    return " ".join(found)


def test_a_site_that_is_stopped_on_restored_data_is_advised_the_release_of_that_data(upgraded):
    assert "`rosterctl rollback 1`" in restore(upgraded, 2, starts=False).last_line
    assert "`rosterctl rollback 1`" in problems(upgraded)
    assert "restart" not in problems(upgraded)

    restore(upgraded, 3, starts=False)  # the data of the version that is released
    assert "`rosterctl restart web`" in problems(upgraded)
    upgraded.is_disk_full = lambda: True
    assert restore(upgraded, 2, starts=False).exit_code == 1
    assert "`rosterctl restart web`" in problems(upgraded)
    upgraded.is_disk_full = lambda: False

    restore(upgraded, 4, starts=False)  # it was set aside from the data of release 1
    assert (upgraded.roll_back(1).exit_code, problems(upgraded)) == (0, "")
    upgraded.deploy()
    assert release_snapshots(upgraded) == {2: 1, 6: 1, 7: 3}


def test_a_failed_rollback_names_the_snapshot_of_its_target_unless_it_has_had_that_data(upgraded):
    break_first_version(upgraded)
    output = upgraded.roll_back().output
    assert "`rosterctl restore-snapshot 2 --no-start`, and then `rosterctl rollback 1`" in output
    restore(upgraded, 2, starts=False)
    failed = upgraded.roll_back(1)
    assert (failed.exit_code, "--no-start" in failed.output) == (1, False), failed.output


def test_a_rollback_that_fails_elsewhere_advises_no_restore(world):
    world.services["worker"] = {"image": "app", "restart": "unless-stopped"}
    for _ in range(2):
        world.build()
        assert world.deploy().exit_code == 0
    world.web1.docker.broken.add("worker")
    failed = world.roll_back()
    assert (failed.exit_code, "--no-start" in failed.output) == (1, False), failed.output
