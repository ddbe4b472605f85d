"""What rosterctl reads from the daemon's status and members."""

import pytest

from rosterd.members.hosts import HostList, with_containers
from rosterd_ctl.apply.desired import DesiredService, Version
from rosterd_ctl.apply.verify import Observation
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.balancer_views import View, hold_problem, parse_serving
from rosterd_ctl.remote.running import SERVICE, Container, HostState
from testbed.members import record
from tests.support.answers import members_answer, status_answer
from tests.support.explained import report

ID, NAME = "a" * 12, "app-r.web1"
TAGS = {"node": "app", "role": "backend", "port": "61000", "registrar.container": ID, "registrar.compose": "shop/app"}
RUNNING = HostList({"app-r": TAGS})


def view(containers=RUNNING, host_status="alive", service=(), row=(), **status_fields):
    host = record(
        "agent", "10.0.0.1", host_status, role="registrar", **{"registrar.list": "7948", "registrar.host": "web1"}
    )
    balancer = record("web2-f00", "10.0.0.2", role="balancer", node="web2")
    known = report(*with_containers([host, balancer], {"web1 10.0.0.1": containers}))
    status = status_answer(known) | status_fields
    status["services"][0].update(service)
    for server in status["services"][0]["servers"]:
        server.update(row)
    return View(status, members_answer(known)["members"])


def tagged(tag, value):
    return view(HostList({"app-r": TAGS | {tag: value}}))


REFUSED = [{"service": "backend.admin", "members": [NAME], "reason": "taken"}]
CASES = {
    "healthy": (view(), "served"),
    "restarted": (view(RUNNING.after({"app-a": TAGS})), "served"),
    "weight 0": (tagged("weight", "0"), "served"),
    "other zone": (view(row={"running_weight": 0, "weight_reason": "other_zone"}), "served"),
    "passes in panic mode": (view(service={"checks_ignored": 1}, row={"check": "L7OK"}), "served"),
    "fails in panic mode": (view(service={"checks_ignored": 1}), ""),
    "not in HAProxy": (view(row={"up": None}), ""),
    "set aside": (view(row={"weight_reason": "deploy"}), ""),
    "no service": (tagged("role", "other"), ""),
    "one site refused": (view(service={"source": "declared"}, declaration_errors=REFUSED), ""),
    "one name refused": (
        view(service={"source": "declared", "name": "backend.admin"}, declaration_errors=REFUSED),
        "served",
    ),
    "no auth server": (view(service={"missing_auth_server": "sso"}), ""),
    "unhealthy": (tagged("registrar.health", "unhealthy"), ""),
    "host failed": (view(host_status="failed"), ""),
    "host shut down": (view(RUNNING.after({}), "left"), ""),
    "maintenance": (view(service={"maintenance": True}), "closed"),
    "drained": (tagged("state", "drain"), "closed drained"),
    "drained, and gone": (view(HostList({"app-r": TAGS | {"state": "drain"}}).after({}), "left"), ""),
    "retired": (view(RUNNING.with_retired({ID})), "retired"),
}


@pytest.mark.parametrize(("service", "urls"), [({}, ["http://*/"]), ({"routing": {"bind": ":80"}}, [])])
def test_addresses_come_from_the_balancers_that_tell_them(service, urls):
    views = dict.fromkeys(("web1", "web2"), view(service=service))
    assert parse_serving(views, {}, "shop", ()).urls_of("app") == urls


@pytest.mark.parametrize(("seen", "expected"), CASES.values(), ids=CASES)
def test_state_of_a_container(seen, expected):
    (server,) = parse_serving({"web1": seen}, {}, "shop", ()).servers
    facts = {
        "served": server.served_by,
        "closed": server.is_closed,
        "drained": server.is_drained,
        "retired": server.is_retired,
    }
    assert [fact for fact, holds in facts.items() if holds] == expected.split()
    assert bool(server.problem) != bool(server.served_by)
    assert (server.id, server.host, server.service) == (ID, "web1", "app")


@pytest.mark.parametrize(
    ("case", "is_closed"), [("maintenance", True), ("drained", True), ("healthy", False), ("unhealthy", False)]
)
def test_only_a_closed_site_has_a_reason_for_it(case, is_closed):
    assert bool(parse_serving({"web1": CASES[case][0]}, {}, "shop", ()).closed_reason("app")) is is_closed


def test_ended_containers_and_other_projects_are_left_out():
    assert not parse_serving({"web1": view(RUNNING.after({}))}, {}, "shop", ()).servers
    assert not parse_serving({"web1": view()}, {}, "sho", ()).servers


def test_each_balancer_counts_unless_it_is_skipped():
    views = {"web1": view(), "web2": view(row={"up": False})}
    found = parse_serving(views, {"web3": "down"}, "shop", ())
    assert (found.balancers, found.silent, found.alive_hosts) == ({"web1", "web2"}, {"web3": "down"}, {"web1"})
    assert found.server(ID).served_by == {"web1"}
    assert found.server(ID).problem

    found = parse_serving(views, {"web3": "down"}, "shop", ("web2-f00", "web3"))
    assert (found.balancers, found.silent, found.server(ID).problem) == ({"web1"}, {}, "")


@pytest.mark.parametrize(
    ("first", "second", "is_down"),
    [("healthy", "no service", False), ("no service", "no service", True), ("healthy", "not in HAProxy", True)],
)
def test_a_site_needs_each_balancer_that_has_a_service_for_it(first, second, is_down):
    found = parse_serving({"web1": CASES[first][0], "web2": CASES[second][0]}, {}, "shop", ())
    host = HostState("web1", "", "", containers=(Container(ID, "app", {SERVICE: "app"}),))
    assert (
        bool(Observation([host], found).faults([DesiredService("app", Kind.SITE, 1, Version.ANY, {"web1": 1})]))
        is is_down
    )


def test_every_balancer_has_to_vouch_for_a_hold():
    held = view(deploys=[{"name": "shop/app", "unvisited": True}])
    assert not hold_problem({"web1": held, "web2": held}, "shop/app")
    assert "web2" in hold_problem({"web1": held}, "shop/app")
    for deploys in ([], [{"name": "shop/app"}], [{"name": "shop/app", "unvisited": False}]):
        assert "web2" in hold_problem({"web1": held, "web2": view(deploys=deploys)}, "shop/app")


@pytest.mark.parametrize(("runs", "failed"), [(["failed"], {"web2"}), (["failed", "alive"], set()), (["left"], set())])
def test_a_balancer_has_failed_only_until_it_runs_again(runs, failed):
    members = (record(f"web2-{status}", "10.0.0.2", status, role="balancer", node="web2") for status in runs)
    assert View({}, members_answer(report(*members))["members"]).failed_balancers == failed


@pytest.mark.parametrize(("tag", "warnings"), [("check.https", 1), ("admin.check.https", 1), ("retries", 0)])
def test_label_that_an_older_balancer_ignores_is_named(tag, warnings):
    site = HostList({"app-r": TAGS | {"hosts": "shop", tag: "true"}})
    serving = parse_serving({"web1": view(site, unused_tags=[{"tag": tag, "members": [NAME]}])}, {}, "shop", ())
    assert [f"rosterd.{tag}" in warning for warning in serving.ignored_labels] == [True] * warnings
