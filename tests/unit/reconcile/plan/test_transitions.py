"""Since when servers are being added or removed."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import (
    AddServer,
    AdminState,
    Backend,
    Desired,
    Running,
    RunningServer,
)
from rosterd.reconcile.plan.transitions import Transitions
from tests.support.server_lines import running_with, server_line


def test_departure_time_is_the_last_moment_with_traffic() -> None:
    """It counts until the server is desired again or removed."""
    transitions = Transitions()
    running = running_with(1, web=(100, AdminState.READY), other=(100, AdminState.READY))
    no_server, other = Desired("digest", (Backend("nodes", ()),), ""), server_line("other")
    transitions.update_from(other, running, 5.0)
    assert transitions.departed == {("nodes", "web"): 5.0}
    transitions.update_from(no_server, running, 6.0)
    assert transitions.departed == {("nodes", "web"): 6.0, ("nodes", "other"): 6.0}  # both still get requests
    running = running_with(1, web=(0, AdminState.READY), other=(0, AdminState.READY))
    transitions.update_from(no_server, running, 7.0)
    transitions.update_from(other, running, 8.0)
    assert transitions.departed == {("nodes", "web"): 6.0}
    running = running_with(1)
    transitions.update_from(no_server, running, 9.0)
    assert transitions.departed == {}


@pytest.mark.parametrize(
    ("shown", "is_awaited"),
    [
        ({}, True),
        ({"checking": True}, False),
        ({"checked": True}, False),
        ({"weight": 1}, False),
        ({"state": AdminState.MAINT}, False),
    ],
)
def test_only_a_first_check_that_has_not_begun_is_awaited(shown: dict[str, object], is_awaited: bool) -> None:  # noqa: FBT001  a table's column
    """The time counts from the first look at the server."""
    idle = RunningServer("web", 1, IPv4Address("10.0.0.1"), 80, 0, AdminState.READY, up=True, checked=False)
    transitions = Transitions()
    running = Running("2.6.12", 1, "digest", {"nodes": {"web": idle}}, {})
    transitions.update_from(server_line("web"), running, 5.0)
    assert transitions.unchecked == {("nodes", "web"): 5.0}
    changed = replace(idle, **shown)  # type: ignore[arg-type]
    running = Running("2.6.12", 1, "digest", {"nodes": {"web": changed}}, {})
    transitions.update_from(server_line("web"), running, 6.0)
    assert transitions.unchecked == ({("nodes", "web"): 5.0} if is_awaited else {})
    transitions.forget()
    assert (transitions.departed, transitions.unchecked) == ({}, {})


def test_first_check_of_an_added_server_is_awaited_since_its_addition() -> None:
    wanted = server_line("web")
    new = RunningServer("web", 1, IPv4Address("10.0.0.1"), 80, 0, AdminState.READY, up=True, checked=False)
    transitions = Transitions()
    transitions.record_actions([AddServer("nodes", wanted.backends[0].servers[0], ("check",))], 3.0)
    transitions.update_from(wanted, Running("2.6.12", 1, "digest", {"nodes": {"web": new}}, {}), 4.0)
    assert transitions.unchecked == {("nodes", "web"): 3.0}


@pytest.mark.parametrize(("has_result", "slow"), [(False, {("nodes", "web")}), (True, set())])
def test_first_check_is_slow_after_five_seconds_without_a_result(has_result, slow):
    new = RunningServer("web", 1, IPv4Address("10.0.0.1"), 80, 0, AdminState.READY, up=True, checked=False)
    transitions = Transitions()
    for now, shown in (3.0, new), (4.0, replace(new, checking=not has_result, checked=has_result)):
        transitions.update_from(server_line("web"), Running("2.6.12", 1, "digest", {"nodes": {"web": shown}}, {}), now)
    assert (transitions.slow_first_checks(7.9), transitions.slow_first_checks(8.0)) == (set(), slow)
