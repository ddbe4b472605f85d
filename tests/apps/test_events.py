"""In the events of everyday operation, rosterd loses no more requests than the control."""

import time

import pytest

from tests.apps.applications import DJANGO, DJANGO_PRODUCTION, FASTAPI, FLASK, NGINX, NODE, WEBSOCKETS
from tests.apps.clients import AT_ONCE, during, failed, load, send

BURST = 50


@pytest.mark.parametrize(
    "application", [DJANGO, DJANGO_PRODUCTION, FLASK, FASTAPI, NODE, WEBSOCKETS, NGINX], ids=lambda one: one.name
)
def test_no_event_is_worse_than_with_the_control(cluster, report, application):
    leaving, crashing = cluster.join(application, 2)
    bursts = [load(front, application, path=application.work, rate=AT_ONCE, most=BURST) for front in cluster.fronts]

    def join():
        cluster.wait_for(cluster.join(application), "in use", lambda row: row["stot"] != "0")

    events = {
        "join": join,
        "burst": lambda: send(*bursts),
        "reload": cluster.reload,
        "graceful leave": lambda: cluster.leave(leaving),
        "crash": lambda: cluster.crash([crashing]),
    }
    worse = {}
    for name, event in events.items():
        ours, control = during(event, [load(front, application) for front in cluster.fronts])
        if name == "burst":
            ours, control = ours + bursts[0].samples, control + bursts[1].samples
        report(application, name, ours, control)
        if name != "crash":
            assert len(failed(control)) < len(control) / 2, "a control that does not work proves nothing"
        if len(failed(ours)) > len(failed(control)):
            worse[name] = failed(ours)
    assert worse == {}


@pytest.mark.parametrize(("killed", "servers"), [(1, 4), pytest.param(10, 20, marks=pytest.mark.release), (10, 11)])
def test_servers_killed_at_once_cost_less_than_with_the_control(cluster, report, killed, servers):
    """The number of lost requests is a limit of the retries, which the table shows. The loss must end."""
    victims = cluster.join(NODE, servers)[:killed]
    noticed = []

    def crash():
        cluster.crash(victims)
        noticed.append(time.monotonic())

    ours, control = during(crash, [load(front, NODE, path="/sleep/0.02", rate=200) for front in cluster.fronts])
    report(NODE, f"{killed} of {servers} servers killed", ours, control)
    assert len(failed(ours)) < len(failed(control))
    assert [sample for sample in failed(ours) if sample.sent > noticed[0]] == []
