"""The verdict of `status --check` on simulated hosts, whose balancer always says that all is well."""

import json
from contextlib import closing, redirect_stdout
from functools import partial
from io import StringIO
from subprocess import CompletedProcess

import pytest

from rosterd.api.problems.verdict import severity_of
from rosterd.cli.output import print_check
from rosterd_ctl.commands import history, needs, ps, restart, snapshots
from rosterd_ctl.commands.passthrough import calls, status
from rosterd_ctl.project.checkout import Selection
from rosterd_ctl.remote.hosts import BALANCER
from tests.simulation.releases.balancer import Balancer
from tests.simulation.releases.connection import REGISTRAR
from tests.simulation.releases.world import World
from tests.support.answers import judged
from tests.support.problem_scenes import SCENES, status_with

AS_JSON = ("rosterd", "status", "--unhealthy", "--json")


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        for machine in (world.web1, world.web2):
            for command in (("rosterd", "status"), ("rosterd", "status", "--check")):
                machine.programs[command] = lambda _container: (0, "OK: in sync\n", "")
            machine.programs[AS_JSON] = lambda _container: (0, "{}", "")  # as before 0.8.0, it has no verdict
        world.services["worker"]["x-rosterd"] = {"hosts": ["web2"]}
        assert world.deploy().exit_code == 0
        yield world


def check(world, name="", *hosts):
    def show(session):
        return status.show(session, ["--check"])

    done = world.run(needs.STATUS, show, selection=Selection(name=name, hosts=hosts))
    return done.exit_code, done.last_line


@pytest.mark.parametrize("names", [["quiet"], ["host"], ["too few", "down", "guard", "barred", "disk full"]])
def test_check_from_the_problems_is_the_line_that_the_balancer_would_print(world, names):
    answer = status_with(*map(SCENES.get, names))
    world.web1.programs[AS_JSON] = lambda _container: (0, json.dumps(judged(answer)), "")
    found = check(world)
    with redirect_stdout(StringIO()) as printed:
        print_check(judged(answer))
    assert found == (severity_of(judged(answer)), printed.getvalue().strip())


def test_bar_in_a_text_never_reaches_the_line_of_a_check(world):
    """Nagios would take the rest for performance data."""
    answer = {**status_with(), "quarantined": [{"name": "a|b", "address": None, "reason": "tag port '8|0' is wrong"}]}
    world.web1.programs[AS_JSON] = lambda _container: (0, json.dumps(judged(answer)), "")
    with redirect_stdout(StringIO()) as printed:
        print_check(judged(answer))
        status.print_failed_check(OSError("no file 8|0"))
    for line in (check(world)[1], *printed.getvalue().splitlines()):
        assert "|" not in line
        assert r"8\u007c0" in line


def test_name_and_any_host_give_the_verdict_of_the_projects_folder(world):
    def agreed_exit_code():
        assert check(world, "shop", "web1") == check(world, "shop", "web2") == check(world)
        return check(world)[0]

    assert agreed_exit_code() == 0
    (worker,) = world.web2.docker.running("worker")
    worker.end(1)
    assert agreed_exit_code() == 1
    assert check(world, "", "web1")[0] == 0, "without -p, --on asks about that balancer alone"
    world.web2.cut_off()
    assert check(world, "shop", "web1") == check(world)


@pytest.mark.parametrize("host", ["web1", "web2"])
def test_unknown_project_is_an_error(world, host):
    exit_code, line = check(world, "shpo", host)
    assert (exit_code, line.startswith("CRITICAL: there is no project shpo")) == (2, True)


def test_project_in_its_own_folder_may_await_its_first_deploy(world):
    assert check(world, "preview")[0] == 0
    assert "warning: there is no project preview" in world.command.output


@pytest.mark.parametrize(("is_running", "its_code", "exit_code"), [(True, 0, 0), (True, 1, 1), (False, 0, 1)])
def test_verdict_covers_the_other_balancer(world, monkeypatch, is_running, its_code, exit_code):
    def captured(host, arguments, **_):
        code = its_code if host.name == "web2" else 0
        return CompletedProcess(arguments, code, "WARNING: a list is rejected" if code else "OK: in sync", "")

    monkeypatch.setattr(calls, "captured", captured)
    world.web2.balancer = Balancer(world.web2, [world.web1, world.web2])
    second = world.web2.docker.add(BALANCER, REGISTRAR)
    if is_running:
        world.web2.docker.start(second.id)
    code, line = check(world)
    assert (code, "the balancer on web2" in line) == (exit_code, bool(exit_code)), line


def test_advised_restart_works_from_a_host_without_a_balancer(world):
    (worker,) = world.web2.docker.running("worker")
    worker.end(1)
    assert check(world, "shop", "web2")[0] == 1
    action = partial(restart.restart, named=["worker"], with_dependents=True)
    assert world.run(needs.RESTART, action, selection=Selection(name="shop", hosts=("web2",))).exit_code == 0
    assert check(world, "shop", "web2")[0] == 0


@pytest.mark.parametrize("name", ["shop", "shpo"])
def test_lists_warn_of_an_unknown_project(world, name):
    for declared, action in (
        (needs.HISTORY, partial(history.show_history, as_json=False)),
        (needs.PS, partial(ps.show_containers, services=(), as_json=False)),
        (needs.SNAPSHOTS, snapshots.show),
    ):
        done = world.run(declared, action, selection=Selection(name=name, hosts=("web1",)))
        assert ("there is no project" in done.output) == (name == "shpo")
