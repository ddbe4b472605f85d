"""What a balancer remembers of machines that failed without leaving."""

import pytest

from rosterd.members.missing import (
    DAY_S,
    LONGEST_PAUSE_S,
    MAX_REMEMBERED,
    REMEMBERED_S,
    SHOWN_AFTER_S,
    SHOWN_S,
    DialResult,
    MissingMachines,
)
from rosterd.model import Snapshot
from rosterd.settings import Settings
from testbed.members import record

OWN = record("lb1", "10.0.0.100", role="balancer")
WEB1 = record("web1-a", "10.0.0.1", node="web1")


def web2(status="alive", name="web2-a", address="10.0.0.2"):
    return record(name, address, status, node="web2")


def after(*lists, missing=None, encrypted=True):
    """Return the memory after the agent has listed these members, one list after the other, at second 0."""
    missing = missing or MissingMachines()
    for records in lists:
        missing.update_from(Snapshot((OWN, *records), 0, OWN.name, encrypted), 0.0)
    return missing


def reaped(**options):
    return after([WEB1, web2()], [WEB1, web2("failed")], [WEB1], **options)


def dialled(missing, now=0.0):
    return [each.node for each in missing.due(now)]


def shown(missing, now=100.0, warning_s=DAY_S):
    return {each.node: each.is_warning for each in missing.shown(now, warning_s)}


def test_status_names_a_dead_machine_before_its_server_is_removed():
    """One search may come late for the failure, and another for the end of the wait."""
    settings = Settings()
    assert SHOWN_AFTER_S + 2 * settings.serf.seed_interval_s <= settings.policy.hold_s


def test_reaped_machine_is_dialled_and_shown():
    assert (dialled(reaped()), shown(reaped())) == (["web2"], {"web2": True})


@pytest.mark.parametrize("encrypted", [False, None])
def test_without_a_gossip_key_it_is_shown_and_never_dialled(encrypted):
    missing = reaped(encrypted=encrypted)
    assert (dialled(missing), shown(missing)) == ([], {"web2": True})


def test_warning_becomes_a_note_and_ends_while_dialling_goes_on():
    missing = reaped()
    assert [shown(missing, now) for now in (10.0, DAY_S, SHOWN_S)] == [{}, {"web2": False}, {}]
    assert shown(missing, warning_s=0.0) == {"web2": False}
    for now, expected in ((365 * DAY_S, ["web2"]), (REMEMBERED_S, [])):
        missing.update_from(Snapshot((OWN, WEB1), 0, OWN.name, encrypted=True), now)
        assert dialled(missing, now) == expected


@pytest.mark.parametrize(
    "lists",
    [
        pytest.param([[web2()], [web2("left")], []], id="it leaves"),
        pytest.param([[web2("failed")], [web2("left")], []], id="force-leave"),
        pytest.param([[web2("failed")], [], [web2()]], id="it returns"),
        pytest.param([[web2("failed")], [web2(name="web2-b", address="10.0.0.9")]], id="at a new address"),
        pytest.param([[web2("failed")], [record("other", "10.0.0.2", role="x")]], id="a member has its address"),
        pytest.param([[web2("failed"), web2("left", "web2-b")]], id="it returned and left before the daemon started"),
        pytest.param([[web2()], []], id="the own agent restarts"),
        pytest.param([[record("lb1-old", "10.0.0.100", "failed", role="registrar")]], id="an agent of this machine"),
        pytest.param([[record("app", "10.0.0.2", "failed", registrar="a/b")]], id="a sidecar"),
        pytest.param([[record("a b", "10.0.0.2", "failed")]], id="an invalid member"),
    ],
)
def test_not_missing(lists):
    assert after(*lists).machines == {}


def test_crash_soon_after_a_restart_is_missing():
    earlier = web2("left", "web2-old")
    assert dialled(after([earlier, web2()], [earlier, web2("failed")])) == ["web2"]


def test_replaced_machine_is_dialled_but_not_shown_also_after_a_later_scale_in():
    missing = after([WEB1, record("web3", "10.0.0.3")], [WEB1], missing=reaped())
    assert (dialled(missing), shown(missing)) == (["web2"], {})


def test_return_of_one_machine_does_not_replace_another():
    lost = record("web1-a", "10.0.0.1", "failed", node="web1")
    assert shown(after([lost, web2()], [lost, web2("failed")], [WEB1])) == {"web2": True}


def test_given_up_machine_stays_so_over_a_restart_while_serf_lists_it():
    missing = after([web2("failed")])
    assert (missing.give_up("web9"), missing.give_up("web2")) == (False, True)
    restarted = after([web2("failed")], missing=MissingMachines(missing.machines.values()))
    assert (dialled(restarted), shown(restarted)) == ([], {})
    assert after([], missing=restarted).machines == {}


def test_dialling_backs_off_and_survives_a_clock_that_is_set_back():
    missing, times = reaped(), []
    for now in range(100):
        for machine in missing.due(now):
            times.append(now)
            missing.record_dial(machine.endpoint, DialResult.SILENT, now)
    assert times[:4] == [0, 5, 15, 35]
    assert times[-1] - times[-2] == LONGEST_PAUSE_S
    assert dialled(missing, -DAY_S) == ["web2"]


def test_machine_that_answers_and_refuses_is_a_warning_again_for_a_week():
    missing, now = reaped(), 30 * DAY_S
    (endpoint,) = missing.machines
    seen = []
    for result in (*[DialResult.REFUSED] * 3, DialResult.SILENT):
        missing.record_dial(endpoint, result, now)
        seen.append((shown(missing, now, warning_s=0.0), shown(missing, now + SHOWN_S)))
    assert seen == [({}, {}), ({}, {}), ({"web2": True}, {"web2": False}), ({}, {})]


def test_memory_is_bounded_and_keeps_balancers():
    many = [record(f"web{number}", f"10.1.0.{number}", "failed") for number in range(1, 200)]
    missing = after([*many, record("lb2", "10.0.0.101", "failed", role="balancer")])
    assert len(missing.machines) == MAX_REMEMBERED
    assert "lb2" in dialled(missing)


def test_docker_host_with_a_balancer_is_shown_once():
    agent = record("h-agent-1", "10.0.0.2", "failed", role="registrar", node="h-agent", **{"registrar.host": "h"})
    balancer = record("h-1", "10.0.0.2", "failed", role="balancer", node="h")._replace(port=7947)
    missing = after([agent, balancer])
    assert (dialled(missing), len(missing.shown(100.0, 0.0))) == (["h", "h"], 1)


@pytest.mark.parametrize(
    ("lists", "restarted"),
    [
        ([[web2("failed"), web2(name="b")], [web2("failed"), web2("left", "b")], [web2("failed")]], {"web2-a"}),
        ([[web2("failed"), web2(name="b")], [web2("failed"), web2("failed", "b")]], {"web2-a"}),
        ([[web2("left"), web2(name="b")], [web2("left"), web2("failed", "b")]], set()),
        ([[web2("failed"), web2(name="b")], [web2()], [web2("failed")]], set()),
        ([[web2("failed"), web2(name="clone", address="10.0.0.9")]], set()),
    ],
)
def test_failed_member_is_restarted_only_if_a_later_agent_was_seen_in_its_place(lists, restarted):
    assert after(*lists).restarted == restarted
