"""Of hosts with one name, the one that was admitted last serves."""

from itertools import permutations

import pytest

from rosterd.members.hosts import (
    HostList,
    address_problems,
    hosts_in,
    problems_of,
    with_containers,
    with_superseded_marked,
)
from rosterd.serf.stored_lists import read_lists, write_lists
from rosterd_node.hosts import twins
from rosterd_node.hosts.twins import Admission
from testbed.members import record

OLD, NEW = "10.0.0.1", "10.0.0.2"


def agent(address, admission, status="alive"):
    tags = {"role": "registrar", "registrar.host": "web1", "registrar.list": "7948"}
    if admission:
        tags[twins.ADMISSION] = str(admission)
    return record(f"web1-agent-{address}-{admission}", address, status, **tags)


def running(*runs):
    return HostList({run: {"node": run, "role": "backend", "port": "61000"} for run in runs})


LISTS = {f"web1 {OLD}": running("old", "both"), f"web1 {NEW}": running("new", "both")}


def serving(agents, lists=LISTS):
    containers = [each for each in with_containers(agents, lists) if each.is_listed and each.status == b"alive"]
    return {".".join(map(str, each.address)) for each in containers}


@pytest.mark.parametrize(
    ("agents", "addresses"),
    [
        pytest.param([agent(OLD, 1), agent(NEW, 2)], {NEW}, id="restored"),
        pytest.param([agent(OLD, 10), agent(NEW, 9)], {OLD}, id="admitted again"),
        pytest.param([agent(OLD, 0), agent(NEW, 2)], {NEW}, id="the old one is of 0.6.0"),
        pytest.param([agent(OLD, 1), agent(NEW, 0)], {OLD}, id="a copy is of 0.6.0"),
        pytest.param([agent(OLD, 0), agent(NEW, 0)], {OLD, NEW}, id="both are of 0.6.0"),
        pytest.param([agent(OLD, 1), agent(NEW, 2, "left")], set(), id="the restored one reboots"),
        pytest.param([agent(OLD, 1, "failed"), agent(NEW, 0)], {NEW}, id="0.6.0 replaces a dead host"),
        pytest.param([agent(OLD, 1, "left"), agent(OLD, 3), agent(NEW, 2)], {OLD}, id="earlier runs of an agent"),
        pytest.param([agent(OLD, 1), agent(NEW, "x")], {OLD}, id="malformed"),
    ],
)
def test_host_that_was_admitted_last_serves(agents, addresses):
    for order in permutations(agents):
        assert serving(order) == addresses


def test_containers_of_a_superseded_host_are_retired_and_displace_none_of_the_other():
    containers = with_containers([agent(OLD, 2), agent(NEW, 1)], LISTS)[2:]
    retired = {each.name for each in containers if b"registrar.retired" in each.tags}
    assert ({each.name for each in containers} - retired, retired) == ({b"old.web1", b"both.web1"}, {b"new.web1"})


def test_host_stays_superseded_after_a_restart_of_the_balancer_until_it_is_admitted_again(tmp_path):
    write_lists(tmp_path / "hosts.json", with_superseded_marked(hosts_in([agent(OLD, 0), agent(NEW, 2)]), LISTS))
    lists = read_lists(tmp_path / "hosts.json")
    assert serving([agent(OLD, 0)], lists) == set()
    (problem,) = problems_of(hosts_in([agent(OLD, 0)]), lists)
    assert problem.text == twins.superseded_problem(OLD, NEW)
    assert serving([agent(OLD, 3)], lists) == {OLD}
    assert with_superseded_marked(hosts_in([agent(OLD, 3)]), lists) == LISTS


@pytest.mark.parametrize(
    ("status", "text"), [("alive", twins.copy_problem(NEW, OLD)), ("failed", twins.moved_problem(OLD, NEW))]
)
def test_machine_that_lacks_its_hosts_address_is_a_copy_while_that_host_lives(status, text):
    records = [agent(OLD, 1, status), record("waiting", NEW, **{twins.AWAITS: f"web1@{OLD}"})]
    assert [(each.host, each.text) for each in address_problems(records, hosts_in(records))] == [("web1", text)]


@pytest.mark.parametrize("now", [-5.0, 0.0, 1000.0, 4e9])
def test_admission_follows_the_known_ones_whatever_the_clock_says(now):
    assert twins.next_number([7, 2_000_000_000], now) > 2_000_000_000


def test_only_the_latest_well_formed_admission_of_a_name_is_remembered():
    told = {"web1": [1, OLD], "web2": [5, NEW], "web3": ["1", OLD], "web4": [True, OLD], "web5": [1, "a\n"]}
    known = twins.merged({"web1": Admission(2, NEW)}, twins.parse_admissions(told).items())
    assert known == {"web1": (2, NEW), "web2": (5, NEW)}
