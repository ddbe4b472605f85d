"""Which site `maint --service` means, on simulated hosts. Their balancer calls the shop's site `shop/web`."""

from contextlib import closing
from functools import partial

import pytest

from rosterd_ctl.commands import needs
from rosterd_ctl.commands.passthrough import maintenance
from rosterd_ctl.commands.passthrough.maintenance import Call, parse_call
from rosterd_ctl.project.checkout import Selection
from rosterd_node.hosts.listing import COMPOSE
from tests.simulation.releases.world import World

SITES = ("shop/web", "shop-web", "blog")
OTHER_NAMES = ("web", "worker", "preview/web", "preview-web", "shop-worker")


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        assert world.deploy().exit_code == 0
        yield world


@pytest.fixture
def maint(world):
    """Return the exit code, and the sites that were closed."""
    closed = []

    def close(site, _container):
        if site not in SITES:
            return 10, "", ""
        closed.append(site)
        return 0, "", ""

    for site in (*SITES, *OTHER_NAMES):
        world.web1.programs["rosterd", "maint", f"--service={site}"] = partial(close, site)

    def run(service, name=""):
        def switch(session):
            return maintenance.switch(session, Call("maint", service, ()))

        closed.clear()
        done = world.run(needs.MAINTENANCE, switch, selection=Selection(name=name))
        return done.exit_code, closed

    return run


def test_name_in_the_compose_file_means_the_projects_site(world, maint):
    assert maint("web") == (0, ["shop/web"])
    for machine in world.reachable:
        for container in machine.docker.running("web"):
            container.end(1)
    assert maint("web") == (0, ["shop-web"]), "also without a container"


def test_balancers_own_name_keeps_its_meaning(world, maint):
    assert maint("blog", "shop") == (0, ["blog"])
    assert "note: -p does not limit" in world.command.output


def test_no_other_site_is_closed(maint):
    assert maint("web", "preview") == (10, [])
    assert maint("worker") == (10, [])


def test_site_that_another_project_serves_too_is_refused(world, maint):
    members = world.balancer.members()
    next(each for each in members["members"] if COMPOSE in each["tags"])["tags"][COMPOSE] = "production/web"
    world.balancer.members = lambda: members
    assert maint("web") == (2, [])


@pytest.mark.parametrize(
    ("words", "call"),
    [
        ("maint --json --service web", Call("maint", "web", ["--json"])),
        ("ready --service=web --reason done", Call("ready", "web", ["--reason", "done"])),
        ("maint --reason --service web1", None),
        ("maint --service", None),
        ("members --service web", None),
    ],
)
def test_service_is_found_among_the_arguments(words, call):
    command, *arguments = words.split()
    assert parse_call(command, arguments) == call


@pytest.mark.parametrize(("arguments", "follows_on"), [(["web1"], False), (["--local", "web1"], True)])
def test_host_limits_a_drain_only_if_that_is_local(arguments, follows_on):
    assert (needs.Option.ON in needs.for_balancer_command("drain", arguments).follows) == follows_on
