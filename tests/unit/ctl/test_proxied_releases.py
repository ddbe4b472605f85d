"""Whole releases of an app with its own nginx, on a simulated host."""

from contextlib import closing

import pytest

from rosterd_ctl.apply.proxies import RELOAD_NGINX
from rosterd_ctl.remote.sockets import READ_TABLES, Listening, parse_listening
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import UPLOADS, Accident, World
from tests.unit.ctl.socket_tables import IDLE, ON_PORT, ON_SOCKET

SWITCHED = "the new version gets all requests"
APP_START_S = 3


class Proxied(World):
    """`nginx` looks `app` up at a start or a reload, and ends if there is none. Each start gives a new address."""

    def __init__(self, folder):
        super().__init__(folder)
        self.hosts, self.docker = ["web1"], self.web1.docker
        self.known, self.early_starts, self.failed_starts, self.can_reload = {}, 0, 0, True
        self.docker.on_start = self._started
        self.web1.programs = {READ_TABLES: self._tables, RELOAD_NGINX: self._reload}
        nginx = {"labels": {"rosterd.hosts": "example.org"}, "depends_on": {"app": {"condition": "service_started"}}}
        self.services = {"app": {"image": "app"}, "nginx": {"image": "app", **nginx}}

    def label_the_app(self, nginx_image, volumes):
        self.services["app"] |= {"labels": {"rosterd.hosts": "app.example.org"}, "volumes": volumes}
        self.services["nginx"] |= {"image": nginx_image, "volumes": volumes}

    def behind_nginx(self):
        (nginx,), (app,) = self.docker.running("nginx"), self.docker.running("app")
        assert self.known[nginx.id] == self._addresses(), self.command.output
        return app.version

    def _addresses(self):
        return {(app.id, app.started_at) for app in self.docker.running("app")}

    def _listening(self):
        return {app for app, since in self._addresses() if self.scheduler.now >= since + APP_START_S}

    def _started(self, container):
        if container.service == "nginx":
            self.known[container.id] = self._addresses()
            self.early_starts += not self._listening()
            if not self._addresses():
                self.failed_starts += 1
                container.end(1)

    def _tables(self, container):
        return 0, IDLE + ON_PORT * (container in self._listening()), ""

    def _reload(self, container):
        if self.can_reload:
            self.known[container] = self._addresses()
        return int(not self.can_reload), "", ""


@pytest.fixture
def empty(tmp_path):
    with closing(Proxied(tmp_path)) as world:
        yield world


@pytest.fixture
def world(empty):
    assert empty.deploy().exit_code == 0
    empty.early_starts = 0
    return empty


@pytest.mark.parametrize(
    ("row", "listening"),
    [
        ("", Listening.NOWHERE),
        (ON_PORT, Listening.ON_NETWORK),
        (ON_PORT.replace("00000000:2328", "0100007F:2328"), Listening.LOCALLY),
        (ON_SOCKET, Listening.LOCALLY),
    ],
    ids=["no", "tcp", "loopback", "unix"],
)
def test_only_an_own_socket_counts_as_listening(row, listening):
    assert parse_listening(IDLE + row) is listening


def test_a_proxy_starts_once_its_app_listens_in_a_release_and_a_rollback(world):
    world.build()
    assert (world.deploy().exit_code, world.behind_nginx()) == (0, "app2")
    assert (world.roll_back().exit_code, world.behind_nginx()) == (0, "app1")
    assert not world.early_starts


@pytest.mark.parametrize(("named", "keeps_app"), [("app", False), ("nginx", True)])
def test_a_proxy_finds_its_app_after_a_restart_of_either(world, named, keeps_app):
    before = world.docker.running("app")
    assert (world.restart(named).exit_code, world.behind_nginx(), world.early_starts) == (0, "app1", 0)
    assert (world.docker.running("app") == before) is keeps_app


@pytest.mark.parametrize("fault", [{"app": Behaviour.CRASHES}, {"nginx": Behaviour.FAILS_REQUESTS}], ids=min)
def test_a_bad_unit_is_undone_with_the_log_of_its_app(world, fault):
    world.build(**fault)
    command = world.deploy()
    assert command.last_line.endswith("is undone")
    assert command.output.count("log lines of shop-app-2") == 1
    assert (world.behind_nginx(), world.served("nginx"), world.early_starts) == ("app1", {"app1"}, 0)


def test_a_rollback_does_not_go_on_without_an_app_that_dies_behind_its_site(world):
    world.build()
    world.deploy()
    command = world.roll_back(accidents=[Accident(SWITCHED, lambda: world.docker.running("app")[0].end(1))])
    assert "app has ended" in command.output
    assert (world.behind_nginx(), world.served("nginx")) == ("app2", {"app2"})


@pytest.mark.parametrize("has_label", [False, True])
def test_the_guard_of_a_dead_run_lets_the_proxy_find_the_old_app(empty, has_label):
    if has_label:
        empty.label_the_app("db", [UPLOADS])
    empty.deploy()
    empty.build()
    empty.deploy(accidents=[Accident(SWITCHED, empty.kill)])
    empty.wait(5)
    assert empty.behind_nginx() == "app1"


@pytest.mark.parametrize("volumes", [[], [UPLOADS]], ids=["side by side", "stopped first"])
@pytest.mark.parametrize(("image", "last_site"), [("db", "app"), ("app", "nginx")], ids=["unchanged", "replaced"])
def test_a_proxy_follows_a_site_through_a_release_and_an_undo(empty, image, last_site, volumes):
    empty.label_the_app(image, volumes)
    empty.deploy()
    empty.build()
    assert (empty.deploy().exit_code, empty.behind_nginx()) == (0, "app2")
    empty.build()
    assert empty.deploy(accidents=[Accident(f"{last_site}: {SWITCHED}", empty.cancel)]).last_line.endswith("is undone")
    assert (empty.behind_nginx(), empty.failed_starts) == ("app2", 0)


@pytest.mark.parametrize("can_reload", [True, False])
def test_a_recovery_reloads_the_proxy_or_else_restarts_it(empty, can_reload):
    empty.label_the_app("db", [])
    empty.can_reload = can_reload
    empty.deploy()
    (nginx,) = empty.docker.running("nginx")
    started_at = nginx.started_at
    empty.build()
    empty.deploy(accidents=[Accident("draining", empty.kill)])
    assert (empty.deploy().exit_code, empty.behind_nginx()) == (0, "app2")
    assert (nginx.started_at == started_at) is can_reload


def test_an_old_unit_that_was_pruned_is_created_again_with_its_app_first(world):
    world.build(nginx=Behaviour.FAILS_REQUESTS)
    assert world.deploy(accidents=[Accident(SWITCHED, world.prune)]).last_line.endswith("is undone")
    assert world.behind_nginx() == "app1"


def test_a_unit_stays_whole_if_its_guard_takes_it_back_after_it_has_passed(world):
    class OncePassed(Accident):
        def is_due(self, _command):
            return world.history().releases[-1].outcome == "finishing"

    world.build()
    world.deploy(accidents=[OncePassed("", world.kill)])
    assert "app has not got this release" in world.roll_back(1).output
    assert world.behind_nginx() == "app1"
