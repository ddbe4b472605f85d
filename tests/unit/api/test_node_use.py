"""The verdicts of one balancer that need a state which is slow to set up.

tests/faults/test_drain_and_roll.py has the rest.
"""

from dataclasses import replace

import pytest

from rosterd.api.node_use import server_names, use_of
from rosterd.model.backend_facts import BackendFacts, CheckFacts
from rosterd.policy import PolicyInput, decide
from rosterd.proxy.server_use import ServerStat, WorkerUse
from rosterd.settings import PolicySettings
from testbed.members import record, table_of
from testbed.reports import NODES, RUNNING, SEEN, at_work

UP = ServerStat("nodes", "web-1", "UP", 100, 0, "L7OK", "200")


def use(*stats, options=(), **report):
    of_lines = {("nodes", "web-1"): options}
    running = replace(RUNNING, backends={"nodes": {"web-1": replace(SEEN, weight=100, up=True)}})
    return use_of(replace(at_work(), running=running, **report), of_lines, [WorkerUse(1, False, stats)], "web-1", ())


@pytest.mark.parametrize("stats", [(), (replace(UP, status="DOWN"),), (replace(UP, weight=0),)])
def test_wanted_server_is_not_idle_whatever_haproxy_has_for_the_moment(stats):
    assert use(*stats).not_idle == "still serves it in nodes"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, ""),
        ({"status": "UP 1/3"}, "nodes: not up yet: more health checks have to pass"),
        ({"check_status": "INI"}, "nodes: not up yet: its health check has no result"),
        ({"status": "NOLB", "check_status": "INI"}, "nodes: not up yet: its health check has no result"),
        ({"status": "DOWN (agent)"}, "nodes: not up yet: its agent check keeps it out"),
        ({"status": "MAINT"}, "nodes: in maintenance"),
        ({"is_throttled": True}, "nodes: slow start is not over"),
    ],
)
def test_back_needs_more_than_being_up(changes, reason):
    assert use(replace(UP, **changes)).not_back == reason


def test_age_of_a_check_follows_the_server_line_and_a_check_that_hangs():
    assert use(UP).checked_s == 3
    assert use(UP, options=("check", "fastinter", "100ms", "inter", "1m")).checked_s == 90
    facts = {"nodes": BackendFacts(check=CheckFacts(timeout_s=60))}
    assert use(replace(UP, check_status="* L7OK"), facts=facts).checked_s == 3 + 2 + 60


def test_requests_on_a_node_before_its_agent_restarted_count():
    table = table_of(
        record("web-a", "10.0.0.1", "failed", node="web"),
        record("web-b", "10.0.0.1", node="web"),
        record("web-c", "10.0.0.2", "failed", node="web"),
    )
    assert server_names(replace(at_work(), table=table), "web-b") == {"web-a", "web-b"}


@pytest.mark.parametrize(("tags", "is_back"), [({"state": "drain"}, False), ({"weight": "0"}, True)])
def test_node_is_not_back_while_the_decision_still_drains_it(tags, is_back):
    """The member table already shows the node as ready. A weight of 0 by its own tag leaves nothing to wait for."""
    before = table_of(record("web-1", "10.0.0.1", **tags))
    decision = decide(before, (NODES,), PolicyInput(served={}, answering={}, health_score=0), PolicySettings(), 0)
    assert (use(replace(UP, weight=0), decision=decision).not_back == "") is is_back


@pytest.mark.parametrize(
    ("persistence", "changes", "reloaded_s", "is_idle"),
    [
        ("cookie", {}, 99, False),
        ("stick", {}, 99, False),
        ("use-server", {}, 99, False),
        ("", {}, 1, True),
        ("cookie", {"unused_s": 10}, 99, True),
        ("cookie", {"is_addressed": False}, 99, True),
        ("cookie", {"is_addressed": False}, 1, False),
        ("cookie", {"status": "MAINT"}, 1, True),
    ],
)
def test_drained_server_is_idle_once_sticky_clients_stay_away(persistence, changes, reloaded_s, is_idle):
    stat = replace(ServerStat("nodes", "drained", "UP", 0, 0, is_addressed=True, unused_s=3), **changes)
    report = replace(at_work(), facts={"nodes": BackendFacts(persistence=persistence)})
    use = use_of(report, {}, [WorkerUse(1, False, (stat,), 0, reloaded_s)], "drained", ())
    assert (use.not_idle == "") is is_idle


@pytest.mark.parametrize(("unused_s", "is_idle"), [(3, False), (10, True)])
def test_server_in_maintenance_is_not_idle_while_persistence_leads_clients_to_it(unused_s, is_idle):
    stat = ServerStat("nodes", "drained", "MAINT", 0, 0, is_addressed=True, unused_s=unused_s)
    report = replace(at_work(), facts={"nodes": BackendFacts(persistence="cookie", ignores_down="option persist")})
    assert (use_of(report, {}, [WorkerUse(1, False, (stat,))], "drained", ()).not_idle == "") is is_idle
