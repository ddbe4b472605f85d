"""Descriptions of runtime actions, as they stand in the log."""

from ipaddress import ip_address

import pytest

from rosterd.model import (
    Action,
    AddBackend,
    AddServer,
    AdminState,
    CutSessions,
    DisableAgent,
    EnableAgent,
    EnableChecks,
    HostChange,
    IgnoreChecks,
    RemoveBackend,
    RemoveServer,
    Server,
    SetEndpoint,
    SetState,
    SetWeight,
)
from rosterd.reconcile.journal.journal import in_words

WEB = Server("web", 1, ip_address("10.0.0.1"), 3000, 100, AdminState.READY)


@pytest.mark.parametrize(
    ("action", "words"),
    [
        (AddServer("nodes", WEB, ("check",)), "added at 10.0.0.1 port 3000"),
        (EnableChecks("nodes", "web"), "checked"),
        (IgnoreChecks("nodes", "web"), "serves whatever its check says"),
        (SetWeight("nodes", "web", 7), "weight 7"),
        (SetEndpoint("nodes", "web", ip_address("::1"), 80), "moved to ::1 port 80"),
        (SetState("nodes", "web", AdminState.DRAIN), "in drain"),
        (SetState("nodes", "web", AdminState.READY), "back in service"),
        (EnableAgent("nodes", "web"), "agent check on"),
        (DisableAgent("nodes", "web"), "agent check off"),
        (CutSessions("nodes", "web", 3), "3 sessions cut"),
        (RemoveServer("nodes", "web"), "removed"),
    ],
)
def test_each_action_has_a_description(action: Action, words: str) -> None:
    assert in_words(action) == f"nodes/web {words}"


def test_host_is_named_as_in_the_settings() -> None:
    """The map has another key for a wildcard than the settings."""
    assert in_words(HostChange("shop", "example.org:*", "m", "add")) == "host *.example.org leads to shop"
    assert in_words(HostChange("shop", "example.org", "m", "del")) == "host example.org removed"


def test_service_is_named_without_a_server() -> None:
    assert in_words(AddBackend("shop", "http:1a")) == "service shop added"
    assert in_words(RemoveBackend("shop")) == "service shop removed"
