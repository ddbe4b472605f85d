"""A failed release whose start has changed the data, so that the old version crashes on it."""

from contextlib import closing

import pytest

from rosterd_ctl.state.history import Outcome
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import UPLOADS, Accident, World, site, worker
from tests.unit.ctl.endings import ending


@pytest.fixture
def world(tmp_path):
    """`blog` and `feeds` are another site and its worker."""
    started = set()

    def on_start(container):
        if container.service == "web":
            started.add(container.version)
            if container.version < max(started):
                container.end(1)

    with closing(World(tmp_path)) as world:
        world.hosts, world.web1.docker.on_start = ["web1"], on_start
        world.services["web"]["volumes"] = [UPLOADS]
        world.services["web"]["labels"]["rosterd.allow"] = "192.0.2.0/24"
        world.services |= {"blog": site("blog") | {"image": "blog"}, "feeds": worker() | {"image": "blog"}}
        world.build("blog")
        assert world.deploy().exit_code == 0
        yield world


def test_the_version_that_serves_runs_with_its_workers_until_a_fix(world):
    world.build(web=Behaviour.FAILS_REQUESTS)
    world.build("blog")
    command = world.deploy()
    assert command.exit_code == 1
    now, why, advice = ending(command)
    assert command.last_line.startswith("only a part of release 2 of shop runs")
    assert "web runs release 2" in now
    assert "its requests fail" in why
    assert "no longer serves" in why
    assert "deploy a fix" in advice
    assert (world.served(), world.running("worker")) == ({"app2"}, ["app2"])
    assert (world.served("blog"), world.running("feeds")) == ({"blog1"}, ["blog1"])
    last = world.history().live_releases[-1]
    assert (last.number, last.outcome) == (2, Outcome.PARTIAL)
    assert world.deploy("web").exit_code == 1, "a retry does not make it a success"
    world.build()
    assert (world.deploy().exit_code, world.served(), world.served("blog")) == (0, {"app3"}, {"blog2"})


def test_a_version_that_ends_at_its_second_start_is_not_said_to_run(world):
    def crash_from_now_on():
        world.web1.docker.on_start = lambda container: container.service == "web" and container.end(1)

    world.build(web=Behaviour.FAILS_REQUESTS)
    command = world.deploy(accidents=[Accident("after all", crash_from_now_on)])
    assert "web has ended" in ending(command).now
    assert "web runs" not in "\n".join(ending(command))


def test_the_next_command_finishes_it_and_does_not_call_it_kept(world):
    world.build(web=Behaviour.FAILS_REQUESTS)
    assert world.deploy(accidents=[Accident("web: starting shop-web", world.kill)]).exit_code is None
    assert world.deploy("web").exit_code == 1
    assert (world.served(), world.running("worker")) == ({"app2"}, ["app2"])
    assert world.history().releases[1].outcome is Outcome.PARTIAL


def assert_stays_undone(world, command):
    assert command.last_line.startswith("release 2 of shop has failed, and"), command.output
    assert "no longer serves" in ending(command).why
    assert "web runs" not in ending(command).now
    assert (command.exit_code, world.served(), world.running("worker")) == (1, set(), ["app1"])
    last = world.history().releases[-1]
    assert (last.outcome, last.is_live) == (Outcome.PARTIAL, False)


def test_a_version_that_does_not_serve_stays_undone(world):
    world.build(web=Behaviour.FAILS_CHECKS)
    assert_stays_undone(world, world.deploy())


def test_a_cancelled_release_stays_undone(world):
    world.build()
    assert_stays_undone(world, world.deploy(accidents=[Accident("web: the new version gets all", world.cancel)]))


def test_a_release_that_drops_a_protection_stays_undone(world):
    world.build(web=Behaviour.FAILS_REQUESTS)
    del world.services["web"]["labels"]["rosterd.allow"]
    assert_stays_undone(world, world.deploy())


def test_a_worker_that_may_have_broken_the_old_version_too_stays_undone(world):
    world.services["web"]["depends_on"]["worker"] = {"condition": "service_started"}
    world.build(worker=Behaviour.CRASHES)
    assert_stays_undone(world, world.deploy())
