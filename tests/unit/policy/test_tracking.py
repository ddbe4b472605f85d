"""Services with servers that track those of another service.

HAProxy refuses a configuration in which a tracked server is missing.
"""

from dataclasses import replace

import pytest

from rosterd.policy import Decision, Exclusion, PolicyInput, decide
from rosterd.policy.exclusions import TRACKS_ABSENT
from rosterd.settings import ServiceSettings
from testbed.members import record, table_of
from tests.support.deciding import HOLD, LIMITS, NODES, VIEW, names, server, web

AGAIN = ServiceSettings(name="again")
THIRD = ServiceSettings(name="third")
CHAIN = {"again": "nodes", "third": "again"}


def served_before(*members: str) -> PolicyInput:
    """Return the view after these members served in all services, each of which tracks another."""
    table = table_of(*(record(name, f"10.0.0.{number}") for number, name in enumerate(members, 1)))
    decision = decide(table, (NODES, AGAIN, THIRD), VIEW, LIMITS, 0)
    return replace(VIEW, served=decision.lines, tracked_services=CHAIN)


def decided(view: PolicyInput, *services: ServiceSettings) -> Decision:
    """Decide for one alive member and one that has failed for longer than the hold."""
    return decide(table_of(web(1, "failed"), web(2)), services, view, LIMITS, 2 * HOLD)


def test_server_that_the_tracked_service_releases_is_not_held() -> None:
    """No other server of the tracking service answers, so without tracking it would keep the failed member's server."""
    view = served_before("web-1", "web-2")
    answering = {("nodes", "web-2"): True, **{(name, "web-1"): False for name in ("nodes", "again", "third")}}
    decision = decided(replace(view, answering=answering), THIRD, AGAIN, NODES)
    assert [names(decision, name) for name in ("nodes", "again", "third")] == [["web-2"]] * 3
    assert (decision.held, decision.exclusions) == ((), ())
    alone = decided(replace(view, answering=answering, tracked_services={}), NODES, AGAIN)
    assert names(alone, "again") == ["web-1", "web-2"]


@pytest.mark.parametrize("chain", [CHAIN, dict(reversed(CHAIN.items()))], ids=["in order", "reversed"])
def test_member_without_a_server_to_track_is_barred_by_name(chain: dict[str, str]) -> None:
    """One such member would make HAProxy refuse every later text."""
    only_some = ServiceSettings(name="nodes", match={"tier": "one"})
    view = replace(VIEW, tracked_services=chain)
    decision = decide(table_of(web(1, tier="one"), web(2, tier="two")), (only_some, AGAIN, THIRD), view, LIMITS, 0)
    assert [names(decision, name) for name in ("nodes", "again", "third")] == [["web-1"]] * 3
    assert decision.exclusions == (
        Exclusion(TRACKS_ABSENT, "again", "web-2", "the template has it track nodes/web-2, which is not served"),
        Exclusion(TRACKS_ABSENT, "third", "web-2", "the template has it track again/web-2, which is not served"),
    )


def test_service_that_tracks_an_absent_one_has_no_servers() -> None:
    """HAProxy would refuse each of its lines."""
    assert names(decided(served_before("web-1", "web-2"), AGAIN), "again") == []


def test_servers_keep_their_lines_when_others_are_left_out() -> None:
    decision = decided(served_before("web-1", "web-2"), NODES, AGAIN)
    assert server(decision, "web-2", "again").id == server(decision, "web-2").id
