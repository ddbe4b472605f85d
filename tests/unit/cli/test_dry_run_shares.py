"""`rosterd plan` reports no difference for weights and states that the daemon adjusts by itself."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.cli.dry_run import with_shares
from rosterd.model import AdminState, Backend, Desired, Nothing, Running, RunningServer, Runtime, Server, SetWeight
from rosterd.reconcile.plan.diff import PlanningContext, compare
from rosterd.settings import ServiceSettings, Settings
from testbed.members import record, table_of
from tests.page import scenes
from tests.support.rendering import EXTENDS, blueprint_of, compile_template

WEB = Server("web", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)
UP = RunningServer("web", 1, WEB.address, 80, 100, AdminState.READY, up=True, checked=True)
NONE: Mapping[str, float] = {}
STATUS = {"services": [scenes.service("shop", scenes.server("web"))]}


def revision_with(service):
    return blueprint_of(Settings(services=(service,)), compile_template(EXTENDS, "test"))


def plan(seen: RunningServer, settings: Mapping[str, float] = NONE, weight: int = 100) -> object:
    """Return the plan for a service with this server in HAProxy and this configured weight."""
    service = ServiceSettings.model_validate({"name": "shop", **settings})
    running = Running("3.0", 1, "a", {"shop": {"web": seen}}, {})
    desired = Desired("a", (Backend("shop", (replace(WEB, weight=weight),)),), "")
    return compare(with_shares(desired, running, revision_with(service), {}, STATUS), running, PlanningContext())


@pytest.mark.parametrize(
    ("setting", "seen"),
    [
        ("slow_start_s", replace(UP, weight=10)),
        ("error_limit", replace(UP, weight=1)),
    ],
)
def test_adjusted_server_is_no_difference(setting: str, seen: RunningServer) -> None:
    assert plan(seen, {setting: 0.5}) == Nothing()
    assert plan(seen) != Nothing()


@pytest.mark.parametrize("settings", [{"panic_ratio": 0.5}, {}])
def test_check_that_is_off_is_no_difference(settings):
    assert plan(replace(UP, check_off=True), settings) == Nothing()


def test_new_weight_in_the_settings_is_a_difference() -> None:
    assert plan(replace(UP, weight=1), {"error_limit": 0.5}, 150) == Runtime((SetWeight("shop", "web", 150),), ())


def test_measured_order_of_zones_is_no_difference() -> None:
    """The balancer's own zone has no server, so the nearest zone gets almost all traffic."""
    service = ServiceSettings(name="shop", prefer="zone")
    own = record("lb-1", "10.0.0.9", role="balancer", zone="eu-1")
    near, far = (replace(WEB, name=zone, tags={"zone": zone}) for zone in ("us-2", "us-1"))
    zone = {"name": "eu-1", "priorities": [["us-2"], ["us-1"]]}
    status = {"agent": {"address": "10.0.0.9"}, "services": [scenes.service("shop", zone=zone)]}
    seen = {"us-2": replace(UP, name="us-2", weight=200), "us-1": replace(UP, name="us-1", weight=1)}
    running = Running("3.0", 1, "a", {"shop": seen}, {})
    desired = Desired("a", (Backend("shop", (near, far)),), "")
    found = with_shares(desired, running, revision_with(service), table_of(own).entries, status)
    assert compare(found, running, PlanningContext()) == Nothing()
