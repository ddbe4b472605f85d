"""Detection of a balancer that has settled, from the answers of its rosterd."""

from typing import Any

import pytest

from demo.local.settled import reason_unsettled

STATUS: dict[str, Any] = {"ready": True, "plan": {"action": "nothing"}, "blueprint": {"error": ""}}
MEMBERS = {"members": [{"address": "127.20.0.11", "status": "alive"}, {"address": "127.20.0.12", "status": "left"}]}


def test_settled_balancer_has_no_reason_to_wait() -> None:
    """All running nodes are alive, no edit is rejected, and the plan for HAProxy is empty."""
    assert not reason_unsettled(STATUS, MEMBERS, {"127.20.0.11"})


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        ({"ready": False}, "rosterd is not ready"),
        ({"plan": {"action": "reload"}}, "the plan is reload"),
        ({"blueprint": {"error": "haproxy.cfg.j2:3: no"}}, "an edit is rejected: haproxy.cfg.j2:3: no"),
    ],
)
def test_reason_for_waiting_is_returned(answer: dict[str, Any], reason: str) -> None:
    """The error after a timeout quotes it."""
    assert reason_unsettled(STATUS | answer, MEMBERS, {"127.20.0.11"}) == reason


def test_node_that_is_not_alive_is_named() -> None:
    """A node that left or never joined is named by its address."""
    missing = reason_unsettled(STATUS, MEMBERS, {"127.20.0.11", "127.20.0.12"})
    assert missing == "the agent does not list 127.20.0.12 as alive"
