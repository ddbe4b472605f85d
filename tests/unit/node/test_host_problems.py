"""What a host's agent reports about Docker's rules, the balancers' addresses and its own name."""

import pytest

from rosterd_node.hosts.docker_rules import GONE, REPLACED, UNFILTERED, problem_of
from rosterd_node.hosts.peers import twin_problem
from rosterd_node.hosts.readers import Readers
from rosterd_node.member.membership import Member

ACCEPTS, DROPS = (f"type filter hook forward priority filter; policy {policy};" for policy in ("accept", "drop"))
LAN, VPN = "10.0.0.1", "10.8.0.1"


def table(name, **chains):
    lines = [f"table {name} {{"]
    for chain, rules in chains.items():
        lines += [f"\tchain {chain} {{", *(f"\t\t{rule}" for rule in rules), "\t}"]
    return "\n".join([*lines, "}", ""])


@pytest.mark.parametrize(
    ("ruleset", "legacy", "problem"),
    [
        (table("ip filter", DOCKER=[], FORWARD=[DROPS]), "", ""),
        (table("ip filter", DOCKER=[], FORWARD=[ACCEPTS]), "", UNFILTERED),
        (table("ip filter", DOCKER=['iifname != "docker0" oifname "docker0" counter drop'], FORWARD=[ACCEPTS]), "", ""),
        (table("ip docker-bridges"), "", ""),
        (table("inet filter", forward=[ACCEPTS, "ct state invalid drop"]), "", GONE),
        (table("ip6 filter", DOCKER=[], FORWARD=[DROPS]), "", GONE),
        (table("inet firewalld", filter_FORWARD=[ACCEPTS, "reject with icmpx admin-prohibited"]), "", ""),
        ("", "-P FORWARD DROP\n-N DOCKER\n", ""),
        ("", "-P FORWARD ACCEPT\n-N DOCKER\n-A DOCKER-ISOLATION-STAGE-2 -o docker0 -j DROP\n", UNFILTERED),
    ],
)
def test_containers_are_exposed_unless_something_filters_forwarded_packets(ruleset, legacy, problem):
    assert problem_of(ruleset, legacy, ()) == problem


def test_loss_of_dockers_rules_is_reported_beside_a_filter_of_the_operator():
    assert problem_of(table("inet filter", forward=[DROPS]), "", (), were_seen=True) == REPLACED


def test_network_that_dockers_rules_lack_is_named():
    ruleset = table("ip filter", DOCKER=[], FORWARD=[DROPS, 'oifname "br-old" counter jump DOCKER'])
    assert problem_of(ruleset, "", ["br-old"]) == ""
    assert "br-new" in problem_of(ruleset, "", ["br-old", "br-new"])


def test_balancer_from_another_address_is_reported_while_that_lasts():
    readers = Readers()
    readers.note(VPN, 0)
    assert not readers.problem({LAN}, 1), "gossip may yet bring a balancer at that address"
    readers.note(VPN, 5)
    assert f"--address {VPN}" in readers.problem({LAN}, 6)
    assert not readers.problem({LAN, VPN}, 6)
    assert not readers.problem({LAN}, 60)


@pytest.mark.parametrize(
    ("name", "address", "status", "is_twin"),
    [
        ("web", VPN, "alive", True),
        ("web", VPN, "left", False),
        ("web", LAN, "alive", False),
        ("db", VPN, "alive", False),
    ],
)
def test_twin_is_a_live_host_of_the_same_name_at_another_address(name, address, status, is_twin):
    member = Member("agent", f"{address}:7946", status, {"registrar.host": name})
    assert bool(twin_problem([member], "web", LAN)) is is_twin
