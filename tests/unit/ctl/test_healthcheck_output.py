"""A release shows what a failing HEALTHCHECK has printed, whatever the kind of its service."""

from contextlib import closing

import pytest

from rosterd_ctl.apply.proxies import RELOAD_NGINX
from rosterd_ctl.remote.sockets import READ_TABLES
from tests.simulation.releases.docker import Docker
from tests.simulation.releases.world import World, worker


@pytest.fixture
def world(tmp_path):
    """`app` runs behind the site."""
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        world.web1.programs = {READ_TABLES: lambda _: (127, "", "no cat"), RELOAD_NGINX: lambda _: (0, "", "")}
        world.services["app"] = worker() | {"x-rosterd": {"kind": "app"}}
        world.services["web"]["depends_on"]["app"] = {"condition": "service_started"}
        assert world.deploy().exit_code == 0, world.command.output
        yield world


def fail_healthcheck(monkeypatch, service, version, status):
    def inspect_container(docker, reference):
        inspected = inspect(docker, reference)
        container = docker._find(reference)
        if (container.service, container.version) == (service, version) and container.is_running:
            inspected["State"]["Health"] = {"Status": status, "Log": [{"ExitCode": 1, "Output": "no database\n"}]}
        return inspected

    inspect = Docker.inspect_container
    monkeypatch.setattr(Docker, "inspect_container", inspect_container)


@pytest.mark.parametrize("status", ["unhealthy", "starting"])
@pytest.mark.parametrize("service", ["web", "app", "worker", "db"])
def test_a_new_version_shows_it_once(world, monkeypatch, service, status):
    fail_healthcheck(monkeypatch, service, world.build(world.services[service]["image"]), status)
    command = world.deploy(service)
    assert (command.exit_code, command.output.count("HEALTHCHECK: no database")) == (1, 1), command.output


def test_the_verification_quotes_it(world, monkeypatch):
    fail_healthcheck(monkeypatch, "db", "db1", "unhealthy")
    assert "no database" in world.deploy().output
