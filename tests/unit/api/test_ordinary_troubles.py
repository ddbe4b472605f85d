"""The status and `explain` name the same true cause of a fleet's ordinary troubles, once for each machine."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.api.explain import explanation
from rosterd.model import AdminState
from rosterd.model.member import MissingNode
from rosterd.model.running import CheckFailure
from rosterd.policy.inputs import Own
from rosterd.reconcile.manual.stored import StoredState
from testbed.members import record
from tests.support.answers import status_answer
from tests.support.explained import EMPTY, report
from tests.support.loop import loop_beside_haproxy
from tests.support.problem_scenes import DOWN, UP, shown_in, site, status_with

ADDRESS = ip_address("10.0.0.1")
RANGE = record("web1", port="3001", port_count="2")
PORTS = ("web1:3001", "web1:3002")
KEYS = [("nodes", name) for name in PORTS]
TIMED_OUT = {name: {"up": False, "check_failure": CheckFailure.CONNECT_TIMEOUT} for name in PORTS}
NOTE = StoredState(AdminState.MAINT, ADDRESS, "web1")


def problems(found):
    """Return the text of each kind of problem. No kind may have two lines."""
    rows = status_answer(replace(found, complete=True))["problems"]
    texts = {row["kind"]: row["text"] for row in rows}
    assert len(texts) == len(rows), rows
    return texts


def reason(found, name="web1"):
    return explanation(found, name)["reason"]


@pytest.mark.parametrize(("answered", "is_doubted"), [((), True), (KEYS[1:], False)])
@pytest.mark.parametrize("status", [b"alive", b"failed"])
def test_address_is_doubted_until_a_port_has_passed_a_check(status, answered, is_doubted):
    found = report(RANGE._replace(status=status), view=replace(EMPTY, answered=frozenset(answered)), runs=TIMED_OUT)
    assert ("announces 10.0.0.1" in reason(found), "`interface`" in reason(found)) == (is_doubted, is_doubted)


@pytest.mark.parametrize(("gossip_port", "is_local"), [(7946, False), (7947, True)])
def test_own_ports_is_advised_only_for_an_agent_that_may_run_beside_the_balancer(gossip_port, is_local):
    members = record("lb", "10.0.0.9", role="balancer"), record("web1")._replace(port=gossip_port)
    found = replace(report(*members, view=replace(EMPTY, own=Own(frozenset({ADDRESS})))), own_name="lb")
    assert "`interface`" in reason(found)
    for text in (str(explanation(found, "web1")), problems(found)["barred"]):
        assert ("own_ports" in text) is is_local


@pytest.mark.parametrize(("node", "is_doubted"), [("web2", True), ("web1", False)])
def test_address_of_two_nodes_is_doubted(node, is_doubted):
    found = report(RANGE, record("web2", port="3001", port_count="2", node=node))
    for text in (reason(found, "web2"), problems(found)["displaced"]):
        assert ("`interface`" in text) is is_doubted


async def test_report_knows_of_a_first_check_that_caused_no_decision(tmp_path):
    async with loop_beside_haproxy(tmp_path) as loop:
        loop.members(record("web1"))
        await loop.turns(6)
        assert loop.control.report().view.has_answered("nodes", "web1")


def test_closed_port_of_a_range_is_not_taken_for_the_default_port():
    found = report(RANGE, runs={PORTS[1]: {"up": False, "check_failure": CheckFailure.REFUSED}})
    assert ("port_count" in reason(found), "default" in reason(found)) == (True, False)


def test_member_without_tags_is_named_with_the_likely_cause():
    found = report(record("web1")._replace(tags={}), record("seed", "10.0.0.2", role="seed"))
    assert "web1" in problems(found)["not serving"]
    assert all("SIGHUP" in text for text in (reason(found), problems(found)["no tags"]))


@pytest.mark.parametrize("overloaded", [KEYS, []])
def test_overload_changes_the_remedy_and_no_kind(overloaded):
    found = replace(report(RANGE, runs=TIMED_OUT), overloaded=overloaded)
    assert problems(found).keys() == {"not serving", "down"}
    for text in (reason(found), *problems(found).values()):
        assert ("server_maxconn" in text) is bool(overloaded)


@pytest.mark.parametrize(
    ("health_score", "runs", "alerts", "names_port"),
    [
        (7, {}, {"isolation guard"}, True),
        (0, {}, {"missing"}, True),
        (7, {name: {"has_own_check": False} for name in PORTS}, {"isolation guard", "missing"}, False),
        (7, TIMED_OUT, {"isolation guard", "missing", "down", "not serving"}, False),
    ],
)
def test_lost_machine_that_serves_is_one_alert_with_the_port(health_score, runs, alerts, names_port):
    view = replace(EMPTY, served=report(RANGE).decided.lines, health_score=health_score)
    found = report(RANGE._replace(status=b"failed", port=7950), view=view, runs=runs)
    found = replace(found, missing_nodes=(MissingNode("web1", ADDRESS, 0.0, refuses=False, is_warning=True),))
    assert problems(found).keys() == {"kept", *alerts}
    assert ("7950" in str(problems(found)), "7950" in reason(found)) == (names_port, names_port)


@pytest.mark.parametrize("kept_for_s", [None, 300.0])
def test_guard_promises_to_keep_a_dead_server_only_if_it_does(kept_for_s):
    scene = site("web", UP, {**DOWN, "kept": "failed", "kept_for_s": kept_for_s})
    guard = shown_in(status_with(scene, {"guard": "most failed"}))[0]
    assert ("no failed member is removed" in guard.text) is (kept_for_s is None)


@pytest.mark.parametrize("runs", [{}, TIMED_OUT])
def test_alert_names_the_port_before_any_member_has_failed(runs):
    members = record("lb", "10.0.0.9", role="balancer")._replace(port=7950), RANGE
    found = report(*members, view=replace(EMPTY, health_score=7), runs=runs)
    text = problems(replace(found, own_name="lb", health_score=7))["isolation guard"]
    assert ("7950" in text, "still serve" in text) == (True, not runs)


def test_one_port_is_explained_by_itself():
    found = report(RANGE, runs={PORTS[1]: TIMED_OUT[PORTS[1]]})
    answers = [explanation(found, name) for name in ("web1", *PORTS)]
    assert [(each["gets_traffic"], bool(each["reason"])) for each in answers] == [
        (True, True),
        (True, False),
        (False, True),
    ]


@pytest.mark.parametrize("health_score", [0, 7])
def test_hold_is_explained_by_what_keeps_the_server(health_score):
    view = replace(EMPTY, served=report(RANGE).decided.lines, health_score=health_score)
    stages = explanation(report(RANGE._replace(status=b"failed"), view=view), "web1")["stages"]
    (hold,) = (each for each in stages if each["stage"] == "hold")
    assert ("rosterd forget web1" in hold["text"], not hold["setting"]) == (bool(health_score),) * 2


def test_outage_names_the_manual_states():
    found = report(RANGE, view=replace(EMPTY, manual_states=dict.fromkeys(KEYS, AdminState.MAINT)))
    outage = problems(found)["not serving"]
    assert ("web1:3001-3002" in outage, "healthy" in outage) == (True, False)
    assert all("`rosterd ready --local web1`" in text for text in (outage, reason(found)))


@pytest.mark.parametrize(("name", "lasts"), [("web1", True), ("web1-887d01", False)])
def test_state_is_promised_only_to_a_name_that_stays(name, lasts):
    found = replace(report(), manual_notes={("nodes", f"{name}:{port}"): NOTE for port in (3001, 3002)})
    (stage,) = (each for each in explanation(found, "web1")["stages"] if each["stage"] == "state")
    for text in (stage["text"], problems(found)["manual override"]):
        assert ("applies again" in text) is lasts


@pytest.mark.parametrize(("back_for_s", "is_told"), [(3599, False), (3600, True)])
def test_state_is_told_an_hour_after_the_return(back_for_s, is_told):
    found = report(RANGE)
    note = replace(NOTE, returned_at=found.time_of_day - back_for_s)
    assert ("still out" in problems(replace(found, returned_notes=dict.fromkeys(KEYS, note)))) is is_told
