"""Whole releases of data with a route, and of a job that a site depends on, on a simulated host."""

from contextlib import closing

import pytest

from rosterd_ctl.project.model import Kind
from tests.simulation.releases.docker import LIFE_S, Behaviour
from tests.simulation.releases.world import UPLOADS, World


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        yield world


@pytest.fixture
def with_store(world):
    world.services["store"] = {"image": "store", "labels": {"rosterd.hosts": "files.example.org"}, "volumes": [UPLOADS]}
    world.build("store")
    return world


@pytest.fixture
def with_job(world):
    """The site has a plain `depends_on` to `flyway`, which has run once."""
    world.services["flyway"] = {"image": "flyway"}
    world.services["web"]["depends_on"]["flyway"] = {"condition": "service_started"}
    world.build("flyway", flyway=Behaviour.COMPLETES)
    succeed(world.deploy())
    return world


def succeed(command):
    assert command.exit_code == 0, command.output
    return command.output


def container_of(world, service):
    (container,) = (each for each in world.web1.docker.all() if each.service == service)
    return container


def test_site_that_becomes_data_is_served_through_a_rollback_a_restart_and_a_down(with_store):
    world = with_store
    succeed(world.deploy())
    world.build()
    world.build("store")
    succeed(world.deploy())
    store = container_of(world, "store")

    world.source.data = ["db", "store"]
    succeed(world.deploy())
    assert world.history().services["store"].kind is Kind.DATA
    succeed(world.roll_back())
    succeed(world.restart())
    assert (world.served(), world.served("store"), container_of(world, "store")) == ({"app1"}, {"store2"}, store)

    succeed(world.restart("store"))
    assert (world.served("store"), container_of(world, "store")) == ({"store2"}, store)
    succeed(world.down())
    succeed(world.deploy())
    assert world.served("store") == {"store2"}


def test_release_of_data_that_no_balancer_serves_fails_and_is_not_taken_back(with_store):
    world = with_store
    world.source.data = ["db", "store"]
    succeed(world.deploy())
    world.build("store", store=Behaviour.FAILS_CHECKS)
    failed = world.deploy("store")
    assert (failed.exit_code, world.running("store")) == (1, ["store2"]), failed.output
    world.build("store")
    succeed(world.deploy("store"))
    assert world.served("store") == {"store3"}


@pytest.mark.parametrize("has_other_changes", [True, False])
def test_script_needs_yes_for_half_a_release(world, has_other_changes):
    database = {"DATABASE_URL": "postgres://db/shop"}
    world.services["backend"] = {"image": "backend", "volumes": [UPLOADS], "environment": database}
    world.build("backend")
    succeed(world.deploy(yes=False))
    world.build("backend")
    if has_other_changes:
        world.build()
    assert (world.deploy(yes=False).exit_code, world.served()) == (2, {"app1"})
    succeed(world.deploy())
    assert world.running("backend") == ["backend1"]


@pytest.mark.parametrize("named", [(), ("web",)])
def test_changed_job_ends_before_its_site_starts(with_job, named):
    world = with_job
    world.build()
    world.build("flyway", flyway=Behaviour.COMPLETES)
    assert "kind: migration" in succeed(world.deploy(*named))
    job, site = container_of(world, "flyway"), container_of(world, "web")
    assert (job.version, site.version) == ("flyway2", "app2")
    assert job.started_at + LIFE_S <= site.started_at


def test_failed_job_keeps_its_site_from_starting(with_job):
    world = with_job
    world.build()
    world.build("flyway", flyway=Behaviour.CRASHES)
    failed = world.deploy()
    assert (failed.exit_code, world.served()) == (1, {"app1"})
    assert "web: switch" not in failed.output


@pytest.mark.parametrize("is_migration", [False, True])
def test_rollback_runs_no_job_that_may_be_a_migration(with_job, is_migration):
    world = with_job
    if is_migration:
        world.services["flyway"]["x-rosterd"] = {"kind": "migration"}
    world.build()
    world.build("flyway", flyway=Behaviour.COMPLETES)
    succeed(world.deploy())
    started = []
    world.web1.docker.on_start = lambda container: started.append(container.service)
    output = succeed(world.roll_back(yes=False))
    assert ("flyway" in started, "`rosterctl run flyway`" in output) == (False, not is_migration)
    assert world.served() == {"app1"}
    assert world.versions[world.history().services["flyway"].image.fingerprint] == "flyway1"
    succeed(world.roll_back(1))
    assert "flyway" not in started
    succeed(world.deploy())
    assert started.count("flyway") == 1


@pytest.mark.parametrize(
    ("keys", "runs"),
    [
        ({}, True),
        ({"command": ["job", "collectstatic"], "environment": {"URL": "postgres://db/shop"}}, True),
        ({"volumes": [UPLOADS | {"target": "/app/static"}]}, True),
        ({"environment": {"URL": "postgres://db/shop"}, "x-rosterd": {"kind": "worker"}}, True),
        ({"command": ["job", "migrate && collectstatic"]}, False),
        ({"environment": {"URL": "postgres://db/shop"}}, False),
        ({"volumes": [UPLOADS | {"target": "/var/lib/app"}]}, False),
    ],
)
def test_rollback_runs_any_other_job_again(world, keys, runs):
    world.source.data = ["db"]
    world.services["job"] = {"image": "app", **keys}
    for _ in range(2):
        version = world.build(job=Behaviour.COMPLETES)
        succeed(world.deploy())
    succeed(world.roll_back())
    assert (container_of(world, "job").version != version) == runs
    assert world.command.ids & {"repeated-job", "skipped-migration"} == {
        "repeated-job" if runs else "skipped-migration"
    }


def test_job_that_no_site_depends_on_gets_the_hint_until_it_has_a_kind(world):
    world.services["flyway"] = {"image": "flyway"}
    for _ in ("first deploy", "known as a job"):
        world.build("flyway", flyway=Behaviour.COMPLETES)
        assert "`x-rosterd: {kind: migration}`" in succeed(world.deploy(is_dry_run=True))
        succeed(world.deploy())
    world.services["flyway"]["x-rosterd"] = {"kind": "migration"}
    world.build("flyway", flyway=Behaviour.COMPLETES)
    assert "kind: migration" not in succeed(world.deploy())
