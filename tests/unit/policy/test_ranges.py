"""A machine with a range of ports has a server for each."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.members.table import inherit
from rosterd.model import AdminState
from rosterd.policy import decide
from rosterd.policy.candidates import Ports
from rosterd.policy.inputs import Own
from rosterd.reconcile.manual.stored import StoredStates
from rosterd.services.unused_tags import TagCheck
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, weigh
from testbed.members import record
from tests.support.deciding import LIMITS, NODES, VIEW, Balancer, names, server, web

METRICS = ServiceSettings(name="metrics", port=9100)
ALL = ["web-1:3001", "web-1:3002", "web-1:3003"]


def machine(number=1, status="alive", count=3, **tags):
    return web(number, status, port="3001", port_count=str(count), **tags)


def test_each_port_is_a_server_with_the_weight_and_a_node_of_its_own():
    servers = Balancer().receives(0, machine(weight="7", node="one")).lines["nodes"].values()
    found = [(each.name, each.node, each.port, each.weight) for each in servers]
    assert found == [(f"web-1:{port}", f"one:{port}", port, 7) for port in (3001, 3002, 3003)]
    assert len({each.id for each in servers}) == 3


@pytest.mark.parametrize("count", [1, 2, 64])
def test_changed_count_keeps_the_other_servers(count):
    balancer = Balancer()
    before, after = balancer.receives(0, machine()), balancer.receives(1, machine(count=count))
    assert len(names(after)) == count
    assert server(after, ALL[0]) is server(before, ALL[0])


@pytest.mark.parametrize(
    ("tags", "expected"),
    [
        ({}, ["web-1"]),
        ({"port.metrics": "9200"}, ["web-1"]),
        ({"port_count.metrics": "2"}, ["web-1:9100", "web-1:9101"]),
        ({"port.metrics": "9200", "port_count.metrics": "2"}, ["web-1:9200", "web-1:9201"]),
    ],
)
def test_count_belongs_to_one_service(tags, expected):
    decision = Balancer(NODES, METRICS).receives(0, machine(**tags))
    assert (names(decision), names(decision, "metrics")) == (ALL, expected)


def test_service_without_a_count_keeps_name_and_id():
    with_range, without = (Balancer(NODES, METRICS).receives(0, each) for each in (machine(), web(1, port="3001")))
    assert with_range.lines["metrics"] == without.lines["metrics"]


@pytest.mark.parametrize(("port", "count"), [("3001", "0"), ("3001", "65"), ("3001", "1-4"), ("65535", "2")])
def test_invalid_count_keeps_the_last_servers(port, count):
    balancer = Balancer()
    balancer.receives(0, machine())
    decision = balancer.receives(1, web(1, port=port, port_count=count))
    assert names(decision) == ALL
    assert "port_count" in decision.quarantined[0].reason


@pytest.mark.parametrize(
    "tags",
    [{"port_count": "3", "registrar": "a/b"}, {"port_count": "3", "port.nodes": "80"}, {"port_count.nods": "3"}],
)
def test_count_without_effect_is_reported(tags):
    balancer, check = Balancer(), TagCheck(has_blocks=False)
    assert "web-1" in names(balancer.receives(0, web(1, **tags), machine(2)))
    check.follow(balancer.table, [NODES])
    assert {name: [each.tag for each in found] for name, found in check.found.items()} == {"web-1": [next(iter(tags))]}


def test_member_that_is_named_like_a_port_does_not_touch_it():
    balancer = Balancer()
    before = balancer.receives(0, machine())
    assert balancer.receives(1, machine(), record(ALL[0], "10.0.0.9", state="maint")).lines == before.lines


def test_last_drained_machine_keeps_all_of_its_servers():
    balancer = Balancer()
    balancer.receives(0, machine(), machine(2))
    balancer.check_of(ALL[1], passes=False)
    decision = balancer.receives(1, machine(state="drain"), machine(2, state="drain"))
    assert [name for name, each in decision.lines["nodes"].items() if each.weight] == ALL


@pytest.mark.parametrize(("other", "expected"), [([], ALL), ([machine(2, "failed")], ALL), ([web(2)], ["web-2"])])
def test_minimum_keeps_one_whole_machine(other, expected):
    balancer, limits = Balancer(), LIMITS.model_copy(update={"guard_failed_ratio": 1.0})
    balancer.receives(0, machine(), *(each._replace(status=b"alive") for each in other))
    view = replace(VIEW, served=balancer.receives(1, machine(1, "failed"), *other).lines)
    view = replace(view, answering={("nodes", name): True for name in view.served["nodes"]})
    assert names(decide(balancer.table, [NODES], view, limits, 1 + limits.max_hold_s)) == expected


def test_guard_counts_machines():
    balancer = Balancer()
    balancer.receives(0, machine(count=8), web(2), web(3))
    one_failed = balancer.receives(1, machine(1, "failed", 8), web(2), web(3))
    assert (one_failed.guard, len(one_failed.held)) == ("", 8)
    assert "2 of 3 machines" in balancer.receives(2, machine(count=8), web(2, "failed"), web(3, "failed")).guard


def test_maximum_counts_servers():
    assert names(Balancer(ServiceSettings(name="nodes", max_servers=2)).receives(0, machine())) == ALL[:2]


@pytest.mark.parametrize(
    ("view", "expected"),
    [
        ({"own": Own(binds=frozenset({(ip_address("10.0.0.1"), 3002)}))}, [ALL[0], ALL[2]]),
        ({"template_servers": {"nodes": {ALL[0]: None}}}, ALL[1:]),
        ({"refused": frozenset({("nodes", "web-1")})}, []),
        ({"damped_until": {"web-1": 9.0}, "strictly_damped_until": {"web-1": 9.0}}, []),
    ],
)
def test_each_port_passes_the_rules(view, expected):
    balancer = Balancer()
    balancer.receives(0, machine())
    assert names(decide(balancer.table, [NODES], replace(VIEW, **view), LIMITS, 0)) == expected


def test_new_daemon_holds_the_ports_until_the_agent_lists_the_machine():
    lines = Balancer().receives(0, machine()).lines
    table = inherit(lines["nodes"], 0)
    assert list(table.entries) == ["web-1"]
    assert decide(table, [NODES], replace(VIEW, served=lines), LIMITS, 1).lines == lines


def test_zone_has_the_capacity_of_all_ports():
    service = ServiceSettings(name="nodes", prefer="zone", tags={"zone": "[ab]"})
    balancer = Balancer(service)
    decision = balancer.receives(0, machine(zone="a", state="drain"), web(2, zone="a"), web(3, zone="b"))
    facts = Facts(service, decision.backends[0], balancer.table.entries, zone="a", ports=Ports([service]))
    assert weigh(facts, None, 0).zone.serving_ratio == 0.25


@pytest.mark.parametrize("reboots", [False, True])
@pytest.mark.parametrize(
    ("before", "disabled", "count", "expected"),
    [
        (machine(count=2), ALL[:2], 3, ALL),
        (machine(count=2), ALL[:1], 3, ALL[:1]),
        (machine(), ALL, 2, ALL[:2]),
        (web(1, port="3001"), ["web-1"], 3, ALL),
    ],
)
def test_manual_state_of_a_whole_machine_follows_its_count(before, disabled, count, expected, reboots):
    balancer, stored = Balancer(), StoredStates()
    states = {("nodes", name): AdminState.MAINT for name in disabled}
    lines = balancer.receives(0, before, web(2)).lines
    stored.update_from_decision(states, lines, balancer.table, 0.0)
    if reboots:
        states, lines = {}, balancer.receives(1, before._replace(status=b"left"), web(2)).lines
        stored.update_from_decision(states, lines, balancer.table, 0.0)
    for now in (2, 3):
        decision = balancer.receives(now, machine(count=count), web(2))
        stored.update_from_ranges(balancer.table, Ports([NODES]), lines)
        lines = decision.lines
        stored.update_from_decision(states, lines, balancer.table, 0.0)
    assert sorted(name for _, name in stored.all) == expected
