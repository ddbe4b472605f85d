"""`rosterctl restart` on simulated hosts."""

import re
from contextlib import closing

import pytest

from rosterd_ctl.state.history import RESTORABLE
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import ANONYMOUS_VOLUME, Accident, World
from tests.unit.ctl.endings import ending

SWITCHED = "the new version gets all requests"


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        ends(world.deploy(), 0)
        yield world


def ends(command, exit_code, words=""):
    assert command.exit_code == exit_code, command.output
    assert words in command.last_line, command.output
    return command


def started_by_restart(world, *named, **options):
    started = []
    for machine in world.reachable:
        machine.docker.on_start = lambda container: started.append(container.service)
    ends(world.restart(*named, **options), 0)
    return list(filter(None, started))


def test_it_takes_the_kept_release_and_its_hosts(world):
    world.build(web=Behaviour.CRASHES)
    ends(world.deploy(), 1, "is undone")
    world.hosts, world.services = ["web1"], {}
    assert started_by_restart(world) == ["web", "web", "worker"]
    assert (world.running("web"), world.running("worker"), world.served()) == (["app1"] * 2, ["app1"], {"app1"})


def test_it_ends_with_the_addresses_and_the_duration(world):
    began_at = world.scheduler.now
    *_, address, done = world.restart().output.splitlines()
    assert address == "web: http://web.example.org/"
    seconds = re.fullmatch(r"done: release 2 of shop \(a restart\) in (\d+) s", done)[1]
    assert int(seconds) == pytest.approx(world.scheduler.now - began_at, abs=1)


def test_many_restarts_change_neither_the_next_deploy_nor_the_way_back(world):
    world.build()
    ends(world.deploy(), 0)
    for _ in range(RESTORABLE + 1):
        ends(world.restart("worker"), 0)
    assert [release.number for release in world.history().releases if release.project] == [1, 2, RESTORABLE + 3]
    ends(world.deploy(), 0, "nothing to do")
    ends(world.roll_back(), 0)
    ends(world.restart(), 0)
    assert (world.served(), world.running("worker")) == ({"app1"}, ["app1"])


@pytest.mark.parametrize(("accident", "exit_code"), [("kill", None), ("cancel", 1)])
def test_a_rollback_after_an_interrupted_restart_leads_to_the_version_before(world, accident, exit_code):
    world.build()
    ends(world.deploy(), 0)
    ends(world.restart(accidents=[Accident(SWITCHED, getattr(world, accident))]), exit_code)
    assert world.served() == {"app2"}
    ends(world.roll_back(), 0)
    assert world.served() == {"app1"}


def test_a_restart_that_does_not_help_fails_and_leaves_the_way_back(world):
    world.build()
    ends(world.deploy(), 0)
    (worker,) = world.web1.docker.running("worker")
    worker.image["Behaviours"]["worker"] = Behaviour.CRASHES
    assert "keeps crashing" in ending(ends(world.restart("worker"), 1, "worker")).now
    ends(world.roll_back(), 0)
    assert world.running("worker") == ["app1"]


def test_a_stopped_site_returns_with_its_anonymous_volume_and_stopped_data_stays_so(world):
    world.services["web"] |= {"volumes": [ANONYMOUS_VOLUME], "x-rosterd": {"hosts": ["web1"]}}
    ends(world.deploy(), 0)
    docker = world.web1.docker
    (old,), (database,) = docker.running("web"), docker.running("db")
    docker.stop(old.id)
    docker.stop(database.id)
    assert started_by_restart(world, "web") == ["web"]
    assert [container.mounts for container in docker.running("web")] == [old.mounts]
    assert started_by_restart(world, "db") == ["db"]
    assert (docker.running("db"), database.policy) == ([database], "unless-stopped")


@pytest.mark.parametrize(("accident", "exit_code"), [("kill", None), ("cancel", 1)])
def test_data_keeps_its_container_if_the_restart_is_interrupted(world, accident, exit_code):
    (database,) = world.web1.docker.running("db")
    while_stopped = Accident(lambda: not database.is_running, getattr(world, accident))
    ends(world.restart("db", accidents=[while_stopped]), exit_code)
    world.wait(5)
    assert while_stopped.has_happened
    assert (world.web1.docker.running("db"), database.policy) == ([database], "unless-stopped")
    ends(world.deploy(), 0, "nothing to do")


def test_dependents_follow_if_the_file_says_so(world):
    world.services["worker"]["depends_on"]["db"] = {"condition": "service_started", "restart": True}
    world.build()
    ends(world.deploy(), 0)
    assert started_by_restart(world, "db") == ["db", "worker"]
    assert started_by_restart(world, "db", with_dependents=False) == ["db"]


def test_what_runs_once_is_not_repeated(world):
    world.services["seed"] = {"image": "app"}
    world.build(seed=Behaviour.COMPLETES)
    ends(world.deploy(), 0)
    assert started_by_restart(world) == ["web", "web", "worker"]
    ends(world.restart("seed"), 2, "rosterctl run seed")
    ends(world.restart("migrate"), 2, "rosterctl run migrate")


def test_what_is_gone_is_refused(world):
    ends(world.restart("wbe"), 2, "no service wbe")
    world.web1.docker.remove_container(world.web1.docker.running("db")[0].id, force=True)
    ends(world.restart("db"), 2, "rosterctl deploy db")
    for machine in world.reachable:
        for container in machine.docker.all():
            if container.service:
                machine.docker.remove_container(container.id, force=True)
    ends(world.restart(), 2, "has no containers")
