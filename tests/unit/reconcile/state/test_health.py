"""Health of servers and services: what is up, what has changed, and the log events of the changes."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest
from structlog.testing import capture_logs

from rosterd.model import AdminState, Backend, Running, RunningServer, Server
from rosterd.model.running import CheckFailure
from rosterd.reconcile.journal.journal import log_health
from rosterd.reconcile.state.health import Health, HealthHistory, ServiceHealthChange, without_unwanted
from rosterd.telemetry.events import MAX_SINGLE_SERVERS

UP = RunningServer("", 1, ip_address("10.0.0.1"), 3000, 100, AdminState.READY, up=True, checked=True)
REASON = "health check failed: TCP check: connection refused or host unreachable"
DOWN = replace(UP, up=False, check_failure=CheckFailure.REFUSED)
OPEN = replace(UP, checked=False)
DRAINED = replace(UP, up=False, out_by_agent=AdminState.DRAIN)
FOLLOWS = replace(UP, up=False, out_by_tracked=AdminState.MAINT)


def running(**servers: RunningServer) -> Running:
    """Return an HAProxy that runs these servers of the service `nodes`."""
    return Running(
        "3.0", 7, "digest", {"nodes": {name: replace(server, name=name) for name, server in servers.items()}}, {}
    )


def wanted(*names: str, state: AdminState = AdminState.READY, weight: int = 100) -> tuple[Backend, ...]:
    """Return the service `nodes` with these servers."""
    servers = (Server(name, 1, ip_address("10.0.0.1"), 3000, weight, state) for name in names)
    return (Backend("nodes", tuple(servers)),)


def events(
    history: HealthHistory, now: float, backends: tuple[Backend, ...], **servers: RunningServer
) -> Sequence[Mapping[str, Any]]:
    """Return the log events of one look at HAProxy."""
    with capture_logs() as lines:
        log_health(history.update_from(running(**servers), backends, now))
    return lines


def test_outage_of_servers_and_of_their_service_is_logged_with_its_duration() -> None:
    """Each server has the reason, and the service follows when none of its servers is left."""
    history, both = HealthHistory(), wanted("a", "b")
    assert events(history, 10, both, a=UP, b=UP) == []
    assert events(history, 15, both, a=DOWN, b=UP) == [
        {
            "event": "server.down",
            "log_level": "warning",
            "service": "nodes",
            "server": "a",
            "reason": REASON,
            "up": 1,
            "wanted": 2,
            "up_for_s": 5,
        }
    ]
    assert events(history, 16, both, a=DOWN, b=UP) == []
    last, service = events(history, 20, both, a=DOWN, b=DOWN)
    assert (last["event"], last["server"], last["up"]) == ("server.down", "b", 0)
    assert (service["event"], service["log_level"], service["up_for_s"]) == ("service.down", "error", 10)
    first, service = events(history, 21.5, both, a=DOWN, b=UP)
    assert (first["event"], first["down_for_s"], first["up"]) == ("server.up", 1.5, 1)
    assert (service["event"], service["down_for_s"]) == ("service.up", 1.5)


@pytest.mark.parametrize(
    ("server", "reason"),
    [
        (DOWN, REASON),
        (DRAINED, "its agent says drain"),
        (FOLLOWS, "the server that it tracks is in maint"),
        (replace(UP, up=False, stopping=True), "drained by its check"),
        (replace(DOWN, stopping=True), REASON),
        (replace(DOWN, check_failure=CheckFailure.NONE), "not by its check"),
    ],
)
def test_event_of_a_down_server_has_its_reason(server: RunningServer, reason: str) -> None:
    """The reason is its check, its agent, or the server that it tracks."""
    history = HealthHistory()
    events(history, 1, wanted("a", "b"), a=UP, b=UP)
    assert [line["reason"] for line in events(history, 2, wanted("a", "b"), a=server, b=UP)] == [reason]


def test_new_server_is_no_event_unless_its_first_check_fails() -> None:
    """Its join has a log event of its own."""
    history = HealthHistory()
    assert events(history, 1, wanted("a"), a=UP) == []
    assert events(history, 2, wanted("a", "b"), a=UP, b=OPEN) == []
    assert events(history, 3, wanted("a", "b", "c"), a=UP, b=UP, c=OPEN) == []
    (line,) = events(history, 4, wanted("a", "b", "c"), a=UP, b=UP, c=DOWN)
    assert (line["event"], line["server"], line["up_for_s"]) == ("server.down", "c", None)


def test_reload_does_not_change_the_health_of_a_server() -> None:
    """A new worker has no check results at first. The age of each state still counts from when the state began."""
    history = HealthHistory()
    events(history, 1, wanted("a", "b"), a=UP, b=UP)
    events(history, 2, wanted("a", "b"), a=UP, b=DOWN)
    assert events(history, 3, wanted("a", "b"), a=OPEN, b=OPEN) == []
    assert history.servers == {
        ("nodes", "a"): Health(is_up=True, since=1),
        ("nodes", "b"): Health(is_up=False, since=2),
    }
    assert [line["server"] for line in events(history, 4, wanted("a", "b"), a=UP, b=UP)] == ["b"]


@pytest.mark.parametrize(
    "gone", [wanted("b"), wanted("a", "b", state=AdminState.DRAIN), wanted("a", "b", weight=0)], ids=str
)
def test_server_that_was_taken_out_of_service_is_no_outage(gone: tuple[Backend, ...]) -> None:
    """Its member has left or drains, which has log events of its own."""
    history = HealthHistory()
    events(history, 1, wanted("a", "b"), a=UP, b=UP)
    assert events(history, 2, gone, a=DOWN, b=UP) == []
    assert ("nodes", "a") not in history.servers, "one that comes back begins anew"


def test_health_that_begins_after_a_drain_says_so() -> None:
    history = HealthHistory()
    events(history, 1, wanted("a", weight=0), a=UP)
    events(history, 2, wanted("a", "b"), a=UP, b=UP)
    events(history, 3, wanted("a", "b"), a=replace(UP, weight=50), b=UP)
    assert dict(history.servers) == {("nodes", "a"): Health(True, 2, True), ("nodes", "b"): Health(True, 2)}


def test_service_whose_last_server_is_taken_out_is_down() -> None:
    """Clients get errors then, whatever the reason is."""
    history = HealthHistory()
    events(history, 1, wanted("a"), a=UP)
    (line,) = events(history, 2, wanted())
    assert (line["event"], line["up"], line["wanted"]) == ("service.down", 0, 0)


def test_service_is_up_while_a_server_of_the_template_answers() -> None:
    """The last member's server is down, and a backup server of the template's own takes its requests."""
    history = HealthHistory()
    events(history, 1, wanted("a"), a=UP, sorry=UP)
    assert [line["event"] for line in events(history, 2, wanted("a"), a=DOWN, sorry=UP)] == ["server.down"]


def test_service_that_was_never_up_is_down_once_all_its_checks_have_failed() -> None:
    """A daemon that starts during an outage logs it, and one that starts with a new cluster waits for the checks."""
    history = HealthHistory()
    assert events(history, 1, wanted()) == []
    assert events(history, 2, wanted("a", "b"), a=DOWN)[1:] == []
    assert events(history, 3, wanted("a", "b"), a=DOWN, b=OPEN) == []
    assert [line["event"] for line in events(history, 4, wanted("a", "b"), a=DOWN, b=DOWN)] == [
        "server.down",
        "service.down",
    ]


def test_service_of_which_no_server_passes_its_first_check_is_down() -> None:
    lines = events(HealthHistory(), 1, wanted("a", "b"), a=DOWN, b=DOWN)
    assert [line["event"] for line in lines] == ["server.down", "server.down", "service.down"]


def test_service_is_not_down_while_its_first_server_waits_for_its_weight() -> None:
    """The server joins with weight 0 and gets its weight a moment after its check has passed."""
    history = HealthHistory()
    assert events(history, 1, wanted("a"), a=replace(UP, weight=0)) == []
    assert events(history, 2, wanted("a"), a=UP) == []
    (line,) = events(HealthHistory(), 1, wanted("a", state=AdminState.DRAIN), a=replace(UP, weight=0))
    assert line["event"] == "service.down"


def test_many_servers_that_go_down_at_once_are_one_event() -> None:
    """A failed switch may take a thousand servers down, and the events before that have to stay readable."""
    names = [f"web-{number}" for number in range(1000)]
    history, some = HealthHistory(), names[: MAX_SINGLE_SERVERS + 1]
    events(history, 1, wanted(*names), **dict.fromkeys(names, UP))
    one, service = events(history, 2, wanted(*names), **dict.fromkeys(names, DOWN))
    assert (one["event"], one["servers_total"], len(one["names"]), one["up"]) == ("servers.down", 1000, 20, 0)
    assert one["reasons"] == [REASON]
    assert service["event"] == "service.down"
    back, service = events(history, 3, wanted(*names), **dict.fromkeys(names, DOWN) | dict.fromkeys(some, UP))
    assert (back["event"], back["names"], service["event"]) == ("servers.up", some, "service.up")


def test_server_that_an_edit_removes_is_no_outage() -> None:
    """It leaves HAProxy while the edit is on trial, and the settings before the edit still want it."""
    history, both = HealthHistory(), wanted("a", "b")
    history.update_from(running(a=UP, b=UP), both, 10)
    changes = history.update_from(running(a=DOWN, b=DOWN), both, 11)
    assert list(without_unwanted(changes, ())) == []
    (left,) = without_unwanted(changes, wanted("a"))
    assert [each.server for each in left.servers] == ["a"]
    assert left.went == Health(is_up=False, since=11)
    (whole,) = without_unwanted(changes, wanted())
    assert (whole.servers, whole.went) == ((), left.went), "the service stays, and has an outage"
    history.update_from(running(a=UP, b=UP), both, 12)
    assert list(without_unwanted(history.update_from(running(a=UP, b=DOWN), both, 13), wanted("a"))) == []


def test_failed_check_is_no_outage_while_an_ignored_check_is_on_trial() -> None:
    """In panic mode the trials go on for hours. A check that still fails when it counts again is an outage."""
    history, both, tried = HealthHistory(), wanted("a", "b"), {"nodes": frozenset("a")}
    history.update_from(running(a=UP, b=UP), both, 10)
    down = running(a=DOWN, b=UP)
    assert history.update_from(down, both, 11, tried) == ()
    assert history.update_from(down, both, 12, tried) == ()
    assert history.update_from(running(a=UP, b=UP), both, 13) == ()
    assert history.update_from(down, both, 14, tried) == ()
    (change,) = history.update_from(down, both, 15)
    assert [(each.server, each.is_up) for each in change.servers] == [("a", False)]


def test_service_goes_down_beside_others_that_stay_as_they_are() -> None:
    """One of these has no servers yet."""
    history, backends = HealthHistory(), (*wanted("a"), Backend("new", ()), replace(wanted("b")[0], service="shop"))
    nodes, found = running(a=UP).backends["nodes"], list[ServiceHealthChange]()
    for now, server in (10, UP), (15, DOWN):
        shop = running(b=server).backends["nodes"]
        found += history.update_from(Running("3.0", 7, "digest", {"nodes": nodes, "shop": shop}, {}), backends, now)
    assert [(change.service, change.lasted_s) for change in found] == [("shop", 5)]
    assert history.services == {"nodes": Health(is_up=True, since=10), "shop": Health(is_up=False, since=15)}
    left = {("nodes", "a"): Health(is_up=True, since=10)}
    assert history.servers == {**left, ("shop", "b"): Health(is_up=False, since=15)}
    history.update_from(running(a=UP), backends[:1], 20)
    assert history.servers == left


@pytest.mark.parametrize(("result", "logged"), [(UP, []), (DOWN, ["server.down"])])
def test_server_that_returns_from_maintenance_is_down_only_once_a_check_fails(result, logged) -> None:
    history, both = HealthHistory(), wanted("a", "b")
    assert events(history, 10, both, a=replace(UP, up=False, weight=0, state=AdminState.MAINT), b=UP) == []
    assert events(history, 11, both, a=replace(UP, up=False, rising=True), b=UP) == []
    assert [line["event"] for line in events(history, 12, both, a=result, b=UP)] == logged
