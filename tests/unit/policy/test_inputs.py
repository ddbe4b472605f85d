"""What a daemon that starts inherits from HAProxy."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import AdminState, Running, RunningServer, Server
from rosterd.model.running import CheckFailure
from rosterd.policy import answers_in, inherited_lines
from rosterd.policy.inputs import counts_as_down
from tests.support.deciding import NODES


class TestInheritedLines:
    """Server lines that a daemon takes from a running HAProxy."""

    def test_servers_of_known_services_with_an_address_are_inherited(self) -> None:
        """Other servers do not belong to members, or cannot be written into the file again."""
        web = RunningServer("web-1", 5, IPv4Address("10.0.0.1"), 80, 7, AdminState.MAINT, up=False, checked=True)
        socket = RunningServer("socket", 6, None, 0, 1, AdminState.READY, up=True, checked=True)
        running = Running("2.6", 1, "", {"nodes": {"web-1": web, "socket": socket}, "other": {"web-1": web}}, {})
        assert inherited_lines(running, (NODES,), {}) == {
            "nodes": {"web-1": Server("web-1", 5, IPv4Address("10.0.0.1"), 80, 7, AdminState.MAINT)}
        }

    def test_service_without_servers_has_no_lines(self) -> None:
        """HAProxy leaves such a backend out of its answer."""
        assert inherited_lines(Running("2.6", 1, "", {}, {}), (NODES,), {}) == {"nodes": {}}

    def test_own_servers_of_the_template_are_not_inherited(self) -> None:
        """The template writes their lines."""
        web = RunningServer("web-1", 5, IPv4Address("10.0.0.1"), 80, 7, AdminState.READY, up=True, checked=True)
        sorry = RunningServer("sorry", 1, IPv4Address("10.0.0.9"), 80, 1, AdminState.READY, up=True, checked=True)
        running = Running("2.6", 1, "", {"nodes": {"web-1": web, "sorry": sorry}}, {})
        assert set(inherited_lines(running, (NODES,), {"nodes": {"sorry": None}})["nodes"]) == {"web-1"}


def test_health_is_known_of_servers_that_were_checked_or_are_down() -> None:
    """A new server is up or stopping before the first result of its check."""
    servers = {
        name: RunningServer(name, 5, IPv4Address("10.0.0.1"), 80, 7, AdminState.READY, up=up, checked=checked)
        for name, up, checked in (
            ("up", True, True),
            ("new", True, False),
            ("down", False, True),
            ("off", False, False),
        )
    }
    servers["untried"] = replace(servers["off"], name="untried", stopping=True)
    running = Running("2.6", 1, "", {"nodes": servers, "other": {"up": servers["up"]}}, {})
    assert answers_in(running) == {
        ("nodes", "up"): True,
        ("nodes", "down"): False,
        ("nodes", "off"): False,
        ("other", "up"): True,
    }


@pytest.mark.parametrize(
    ("fields", "is_down"),
    [
        ({"up": True}, False),
        ({}, True),
        ({"state": AdminState.MAINT}, False),
        ({"state": AdminState.MAINT, "check_failure": CheckFailure.REFUSED}, False),
        ({"state": AdminState.MAINT, "weight": 0}, True),
        ({"state": AdminState.DRAIN, "check_failure": CheckFailure.REFUSED}, True),
        ({"stopping": True}, False),
        ({"stopping": True, "weight": 0}, True),
        ({"out_by_agent": AdminState.DRAIN}, False),
        ({"out_by_agent": AdminState.DRAIN, "check_failure": CheckFailure.REFUSED}, True),
        ({"out_by_tracked": AdminState.MAINT}, False),
    ],
    ids=str,
)
def test_guard_takes_only_a_failed_check_or_a_tag_for_a_dead_server(fields, is_down):
    server = RunningServer("web-1", 5, IPv4Address("10.0.0.1"), 80, 7, AdminState.READY, up=False, checked=True)
    assert counts_as_down(replace(server, **fields)) is is_down
