"""The work of a plan grows in step with the project. These tests count calls, and measure no time."""

import sys
from types import SimpleNamespace

import pytest

from rosterd_ctl.apply.dependent_sites import possible_sites
from rosterd_ctl.commands.down.plan import waves
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.planning.restart import restart_request
from rosterd_ctl.planning.source_index import SourceIndex
from rosterd_ctl.remote.running import HostState
from tests.support.plans import CheckedPlan
from tools.bench.planned_project import PlannedProject, shop


def layers(size):
    return PlannedProject(shop(size))


def chain_of_own_images(size):
    services = dict(reversed(shop(size, dependencies=1).items()))
    for name, service in services.items():
        if service["image"] == "app":
            service["image"] = name
    return PlannedProject(services)


def two_hosts(size):
    project = PlannedProject(shop(size, dependencies=0))
    project.hosts.append(HostState("host2", "host2", "10.8.0.2"))
    for port, service in enumerate(project.services.values(), 6000):
        if service["image"] == "postgres":
            service["ports"] = [{"published": str(port), "target": port}]
    return project


def sites_with_volumes(size):
    services = {}
    for name in (f"web{number}" for number in range(size)):
        services[name] = {
            "image": "app",
            "container_name": name,
            "labels": {"rosterd.hosts": f"{name}.example.org"},
            "volumes": [{"type": "volume", "source": name, "target": "/data"}],
        }
    return PlannedProject(services)


def stop_order(project):
    inventories = [SimpleNamespace(state=host, containers=host.containers) for host in project.hosts]
    return [container.service for wave in waves(inventories, project.history) for _, container in wave]


def decisions(project):
    """Yield a function for each decision in a project's life."""
    yield lambda: project.apply(project.plan())
    yield project.plan
    list(project.services.values())[-1]["command"] = ["changed"]
    yield project.plan
    project.build += 1
    yield lambda: project.apply(project.plan())
    hosts, history = project.hosts, project.history
    first = history.releases[0].project
    yield lambda: CheckedPlan(Request(first, [host.url for host in hosts], is_rollback=True), hosts, history)
    yield lambda: CheckedPlan(restart_request((), hosts, history, with_dependents=True), hosts, history)
    yield lambda: possible_sites(first, list(first.services.values())[-1])
    yield lambda: stop_order(project)


def count_calls(decide, limit):
    """Return the number of Python calls. It fails at the limit, since a walk of each path would never end."""
    calls = 0

    def count(_frame, event, _argument):
        nonlocal calls
        calls += event == "call"
        assert calls <= limit

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        decide()
    finally:
        sys.setprofile(before)
    return calls


@pytest.mark.parametrize("shape", [layers, chain_of_own_images, two_hosts, sites_with_volumes])
def test_six_times_the_services_take_at_most_eight_times_the_calls(shape):
    for small, large in zip(decisions(shape(10)), decisions(shape(60)), strict=True):
        count_calls(large, limit=8 * count_calls(small, limit=1_000_000))


def test_cycle_between_two_versions_of_a_file_stops_neither_a_restart_nor_down():
    project = PlannedProject({"one": {"image": "app"}, "two": {"image": "app"}, "last": {"image": "app"}})
    started = {"condition": "service_started"}
    project.services["one"]["depends_on"] = {"two": started}
    project.services["last"]["depends_on"] = {"one": started, "two": started}
    project.apply(project.plan())
    project.services["one"]["depends_on"] = {}
    project.services["two"]["depends_on"] = {"one": started}
    project.build += 1
    project.apply(CheckedPlan(Request(project.project(), ["host1"], ["two"]), project.hosts, project.history))
    hosts, history = project.hosts, project.history
    assert [list(history.services[name].needs) for name in ("one", "two")] == [["two"], ["one"]]

    restart = CheckedPlan(restart_request((), hosts, history, with_dependents=True), hosts, history)
    assert {service.name for service in restart.created} == {"one", "two", "last"}
    assert stop_order(project)[0] == "last"


def test_sources_overlap_if_one_lies_in_the_other():
    index = SourceIndex()
    overlapping = {"/", "/srv/", "/srv/shop", "/srv/shop/media", "db"}
    for source in (*overlapping, "/srv/shop2", "/db", "srv"):
        index.add(source, source)
    assert index.overlapping(["/srv/shop", "db"]) == overlapping
