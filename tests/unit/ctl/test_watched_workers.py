"""Whole releases of an app behind a front that names it nowhere, as with a Caddyfile, on a simulated host."""

from contextlib import closing

import pytest

from rosterd_ctl.apply.dependent_sites import dependent_sites
from rosterd_ctl.apply.proxies import RELOAD_NGINX
from rosterd_ctl.project.model import Image, Kind, Mount, Project, Service, Storage
from rosterd_ctl.remote.sockets import READ_TABLES, Listening
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import UPLOADS, Accident, World
from tests.unit.ctl.socket_tables import IDLE, ON_PORT

JUDGING = "front: judging it with the new version of api"
START_S = 3


class Fronted(World):
    """`api` accepts connections a while after its start, and `queue` never does."""

    def __init__(self, folder):
        super().__init__(folder)
        self.hosts, self.docker = ["web1"], self.web1.docker
        self.web1.programs = {READ_TABLES: self._tables, RELOAD_NGINX: lambda _: (0, "", "")}
        self.upstreams = set()
        self.build("front")
        self.services = {
            "front": {"image": "front", "labels": {"rosterd.hosts": "example.org"}},
            "api": {"image": "app", "restart": "unless-stopped"},
            "queue": {"image": "app", "restart": "unless-stopped"},
        }

    def _read_checkout(self):
        project, archives = super()._read_checkout()
        if self.upstreams:
            project.services["front"] = project.services["front"].with_options({"upstreams": sorted(self.upstreams)})
        return project, archives

    def listening(self):
        apps = (app for app in self.docker.running("api") if app.behaviour is not Behaviour.CRASHES)
        return {app.id for app in apps if self.scheduler.now >= app.started_at + START_S}

    def _tables(self, container):
        return 0, IDLE + ON_PORT * (container in self.listening()), ""

    def state(self):
        return (*self.served("front"), *self.running("api"), *self.running("queue"))


@pytest.fixture
def world(tmp_path):
    with closing(Fronted(tmp_path)) as world:
        assert world.deploy().exit_code == 0, world.command.output
        yield world


def ends(world, command, last_words, *state):
    assert last_words in command.last_line, command.output
    assert world.state() == state, command.output
    return command.output


def test_a_good_release_and_its_rollback_are_judged_once_the_app_listens(world):
    front, listened = world.docker.running("front"), []
    world.build()
    command = world.deploy(accidents=[Accident(JUDGING, lambda: listened.append(bool(world.listening())))])
    ends(world, command, "done", "front1", "app2", "app2")
    assert JUDGING in ends(world, world.roll_back(), "done", "front1", "app1", "app1")
    assert (listened, world.docker.running("front")) == ([True], front)


@pytest.mark.parametrize("front", ["unchanged", "side by side", "stopped first"])
@pytest.mark.parametrize("fault", [Behaviour.BREAKS_SITES, Behaviour.CRASHES])
def test_a_bad_app_is_undone_with_its_log(world, front, fault):
    if front != "unchanged":
        world.build("front")
    if front == "stopped first":
        world.services["front"]["volumes"] = [UPLOADS]
    world.build(api=fault)
    output = ends(world, world.deploy(), "is undone", "front1", "app1", "app1")
    assert output.count("log lines of shop-api-2") == 1
    assert "queue: stop" not in output


def test_an_app_that_is_replaced_before_its_site_is_judged_after_it(world):
    world.services["api"]["x-rosterd"] = {"kind": "worker"}
    world.upstreams = {"api"}
    world.build("front")
    world.build(api=Behaviour.BREAKS_SITES)
    output = ends(world, world.deploy(), "is undone", "front1", "app1", "app1")
    assert output.index("api: stop") < output.index("front: switch") < output.index(JUDGING)


def test_a_background_worker_is_not_judged(world):
    world.build()
    assert "judg" not in ends(world, world.deploy("queue"), "done", "front1", "app1", "app2")


@pytest.mark.parametrize("is_down", [False, True])
def test_a_site_that_was_broken_fails_no_release(world, is_down):
    if is_down:
        world.docker.running("front")[0].behaviour = Behaviour.FAILS_CHECKS
    else:
        world.docker.running("api")[0].behaviour = Behaviour.BREAKS_SITES
    world.build(api=Behaviour.BREAKS_SITES)
    command = world.deploy()
    assert (command.exit_code, world.running("api")) == (0, ["app2"]), command.output


@pytest.mark.parametrize("fate", [Behaviour.CRASHES, Behaviour.BREAKS_SITES])
def test_the_failed_version_runs_if_the_old_one_no_longer_serves(world, fate):
    world.docker.running("api")[0].image["Behaviours"]["api"] = fate
    world.build(api=Behaviour.BREAKS_SITES)
    output = ends(world, world.deploy(), "only a part of release 2", "front1", "app2", "app2")
    assert "the old version of api no longer serves" in output


def test_the_verdict_leaves_a_new_data_service(world):
    world.services["db"] = {"image": "db", "volumes": [UPLOADS], "x-rosterd": {"kind": "data"}}
    world.deploy()
    world.build("db")
    world.build(api=Behaviour.BREAKS_SITES)
    ends(world, world.deploy("db", "api"), "is undone", "front1", "app1", "app1")
    assert world.running("db") == ["db2"]


def test_a_rollback_of_the_site_goes_on_without_an_app_that_breaks_it(world):
    world.build("front")
    world.build()
    world.deploy()
    for image in world.docker.images():
        if world.docker.inspect_image(image["Id"])["Version"] == "app1":
            world.docker.inspect_image(image["Id"])["Behaviours"]["api"] = Behaviour.BREAKS_SITES
    ends(world, world.roll_back(), "api needs attention", "front1", "app2", "app1")


@pytest.mark.parametrize("moment", ["api: stop", JUDGING, "watching them"])
@pytest.mark.parametrize("accident", ["kill", "cancel"])
def test_a_run_that_ends_early_leaves_the_old_app_and_no_lock(world, accident, moment):
    world.build()
    command = world.deploy(accidents=[Accident(moment, getattr(world, accident))])
    world.wait(5)
    assert world.state() == ("front1", "app1", "app1"), command.output
    assert JUDGING in ends(world, world.deploy(), "done", "front1", "app2", "app2")


def service(name, image="", kind=Kind.WORKER, mounts=(), ports=(), **definition):
    return Service(name, definition, Image(name, image or name, ports), mounts, kind=kind)


NEEDS_API = {"depends_on": {"api": {"condition": "service_started"}}}
SOCKETS = (Mount(Storage.VOLUME, "sockets", "/run/app"),)
BACK = {"networks": {"back": None}}


@pytest.mark.parametrize(
    ("site", "api", "between", "listening", "is_judged"),
    [
        ({}, {}, {}, Listening.ON_NETWORK, True),
        (NEEDS_API, {}, {}, Listening.NOWHERE, False),
        ({}, {"image": "web"}, {}, Listening.ON_NETWORK, False),
        (NEEDS_API, {"image": "web"}, {}, Listening.ON_NETWORK, True),
        ({"command": ["--to", "shop:80"]}, {"image": "web", "hostname": "shop"}, {}, Listening.ON_NETWORK, True),
        ({"environment": {"URL": "http://between"}}, {"image": "web"}, NEEDS_API, Listening.ON_NETWORK, True),
        ({}, BACK, {}, Listening.ON_NETWORK, False),
        ({}, BACK, {"networks": {"default": None, "back": None}}, Listening.ON_NETWORK, True),
        ({}, BACK, {"networks": {"default": None, "back": None}, "kind": Kind.DATA}, Listening.ON_NETWORK, False),
        ({}, {}, {}, Listening.LOCALLY, False),
        ({"mounts": SOCKETS}, {"mounts": SOCKETS}, {}, Listening.LOCALLY, True),
        ({}, {}, {}, Listening.UNKNOWN, False),
        ({}, {"ports": (80,)}, {}, Listening.UNKNOWN, True),
    ],
)
def test_which_sites_may_use_a_worker(site, api, between, listening, is_judged):
    services = [service("web", kind=Kind.SITE, **site), service("api", **api), service("between", **between)]
    project = Project("shop", {each.name: each for each in services})
    assert dependent_sites(project, project.services["api"], listening) == ["web"] * is_judged
