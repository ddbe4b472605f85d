"""Open ports, and files outside the volumes. `tests/e2e/test_storage.py` has what needs a real engine."""

import re
from contextlib import closing

import pytest
from requests import ReadTimeout

from rosterd_ctl.commands.lost_files import LIMIT_S, START_S
from rosterd_ctl.planning.stored_files import new_storage
from rosterd_ctl.project.model import Image, Mount, Service, Storage
from rosterd_ctl.remote.running import Container
from tests.simulation.releases.world import UPLOADS, World
from tests.unit.ctl.world import port

OPEN = "open to everyone"
LOST = "in no volume"


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        yield world


def warned(command, text):
    """Return the services that a successful command has given a warning with this text."""
    assert command.exit_code == 0, command.output
    lines = [line for line in command.output.splitlines() if line.startswith("warning: ") and text in line]
    return {name for line in lines for name in line.split(": ")[1].split(", ")}


def store(world, *paths, after_s=START_S + 1):
    (container,) = world.web1.docker.running("web")
    container.files.update(dict.fromkeys(paths, container.started_at + after_s))


@pytest.mark.parametrize("address", ["", "0.0.0.0", "::", "127.0.0.1"])  # noqa: S104
def test_each_plan_warns_of_a_port_without_an_address(world, address):
    world.services["php"] = world.services["worker"] | {"x-rosterd": {"kind": "app"}}
    world.services["web"]["depends_on"]["php"] = {"condition": "service_started"}
    for number, name in enumerate(("web", "db", "worker", "php"), 8000):
        world.services[name]["ports"] = [port(number, address)]
    for command in (world.deploy(), world.deploy(), world.restart()):
        assert warned(command, OPEN) == (set() if address else {"web", "db", "php"})


def test_port_that_docker_chooses_is_open_too(world):
    world.services["web"]["ports"] = [{"target": 53, "protocol": "udp"}]
    assert warned(world.deploy(is_dry_run=True), '"127.0.0.1::53/udp"') == {"web"}


def test_port_of_a_database_is_open_until_its_change_is_applied(world):
    world.services["db"]["ports"] = [port(5432)]
    world.deploy()
    world.services["db"]["ports"] = [port(5432, "0.0.0.0")]  # noqa: S104
    assert not warned(world.deploy(), OPEN)
    del world.services["db"]["ports"]
    assert warned(world.deploy(), OPEN) == {"db"}
    assert not warned(world.deploy("db"), OPEN)


@pytest.mark.parametrize("volume", [UPLOADS, {"type": "volume", "target": "/uploads"}])
def test_new_volume_over_stored_files_is_refused_until_down(world, volume):
    world.deploy()
    store(world, "/uploads/key", after_s=0)
    before = world.web1.docker.running("web")
    world.services["web"]["volumes"] = [volume]
    for options in ({}, {"allows_new_data": True}, {"is_dry_run": True}):
        assert world.deploy(**options).exit_code == 2
    assert world.web1.docker.running("web") == before
    world.down()
    assert world.deploy().exit_code == 0


def test_files_of_a_second_host_are_carried_to_the_host_of_the_volume(world):
    world.hosts = ["web1", "web2"]
    world.deploy()
    (container,) = world.web2.docker.running("web")
    container.files["/uploads/a.png"] = container.started_at
    world.services["web"]["volumes"] = [UPLOADS]
    steps = re.findall(r"docker --context (\w+ \w+)", world.deploy().output)
    assert steps == ["web2 stop", "web2 cp", "web1 volume", "web1 run", "web2 rm"]


def test_new_volume_of_an_image_is_not_refused():
    service = Service("web", {}, Image("app", "2", volumes=("/uploads",)), (Mount(Storage.VOLUME, "", "/uploads"),))
    assert not new_storage(service, Container("1", "web", {}))


def test_rollback_to_a_volume_only_warns(world):
    world.services["web"]["volumes"] = [UPLOADS]
    world.deploy()
    del world.services["web"]["volumes"]
    world.deploy()
    store(world, "/uploads/a.png")
    assert warned(world.roll_back(), LOST) == {"web"}


def test_temporary_files_caches_and_logs_do_not_count(world):
    world.deploy()
    names = ("tmp/a", "client_temp/1", ".cache/a", "__pycache__/a.pyc", "logs/a", "app.log.1.gz", "app.pid")
    store(world, "/run/a", "/root/.bash_history", *(f"/uploads/{name}" for name in names))
    world.services["web"]["volumes"] = [UPLOADS]
    assert not warned(world.deploy(), LOST)


def test_folders_that_were_written_after_the_start_are_named(world):
    world.deploy()
    store(world, "/static/app.js", *(f"/blog/theme/{number}.css" for number in range(50)), after_s=1)
    store(world, "/blog/posts.db", "/uploads2/2026/a.png", "/templates/a")
    assert not warned(world.deploy(), LOST)
    world.services["web"]["volumes"] = [UPLOADS]
    for command in (world.deploy(is_dry_run=True), world.restart()):
        assert warned(command, " in /blog, /templates, /uploads2 are") == {"web"}


def test_slow_engine_ends_the_search_but_not_the_refusal(world):
    def slow_get(url, **options):
        if url.endswith("/changes"):
            world.scheduler.sleep(LIMIT_S + 1)
        return get(url, **options)

    world.deploy()
    store(world, "/uploads/a.png")
    get, world.web1.docker.get = world.web1.docker.get, slow_get
    world.services["web"]["volumes"] = [UPLOADS]
    assert world.deploy().exit_code == 2
    restart = world.restart()
    assert not warned(restart, LOST)
    assert "diff shop-web-1" in restart.output


def test_release_does_not_wait_for_changes_that_never_come(world):
    def hanging_get(url, timeout=3600, **options):
        if not url.endswith("/changes"):
            return get(url, **options)
        waits.append(timeout)
        world.scheduler.sleep(timeout)
        raise ReadTimeout

    world.deploy()
    waits, get, world.web1.docker.get = [], world.web1.docker.get, hanging_get
    assert world.restart().exit_code == 0
    assert max(waits) <= LIMIT_S


@pytest.mark.parametrize("is_down", [False, True])
def test_each_anonymous_volume_that_hides_a_newer_library_is_named(world, is_down):
    for name in ("web", "worker"):
        world.services[name]["volumes"] = [{"type": "volume", "target": "/app/node_modules"}]
    for version, expected in (("1", set()), ("1", set()), ("2", {"web", "worker"})):
        world.build()
        world.images["app"]["Files"] = {"/app/node_modules/library.js": version}
        assert warned(world.deploy(), "library.js") == expected
        if is_down:
            world.down()
