"""Ids of servers."""

from ipaddress import IPv4Address

import pytest

from rosterd.model import AdminState, Server
from rosterd.policy import LARGEST_ID, PolicyInput, decide
from rosterd.settings import ServiceSettings
from testbed.members import record, table_of
from tests.support.deciding import LIMITS, NODES, Balancer, server, web

WEB_1_ID = 1_915_346_998
MANY = ServiceSettings(name="nodes", max_servers=3000)


class TestIds:
    """HAProxy identifies a server by its id."""

    def test_id_depends_only_on_the_name(self) -> None:
        """Other servers, the address and the order of arrival do not change it."""
        alone = server(Balancer().receives(0, web(7)), "web-7").id
        elsewhere = server(Balancer().receives(0, record("web-7", "10.9.9.9", port="81")), "web-7").id
        balancer = Balancer()
        balancer.receives(0, *(web(number) for number in range(1, 7)))
        crowded = server(balancer.receives(1, *(web(number) for number in range(1, 10))), "web-7").id
        assert alone == elsewhere == crowded

    def test_server_that_haproxy_runs_keeps_its_id(self) -> None:
        """HAProxy ran the server with this id before the daemon started."""
        lines = {"nodes": {"web-1": Server("web-1", 5, IPv4Address("10.0.0.1"), 3000, 100, AdminState.READY)}}
        decision = decide(
            table_of(web(1)), (NODES,), PolicyInput(served=lines, answering={}, health_score=0), LIMITS, 0
        )
        assert server(decision).id == 5

    def test_new_server_gets_the_next_id_if_its_own_is_taken(self) -> None:
        """The server that has the id keeps it."""
        wanted = server(Balancer().receives(0, web(2)), "web-2").id
        lines = {"nodes": {"web-1": Server("web-1", wanted, IPv4Address("10.0.0.1"), 3000, 100, AdminState.READY)}}
        decision = decide(
            table_of(web(1), web(2)), (NODES,), PolicyInput(served=lines, answering={}, health_score=0), LIMITS, 0
        )
        assert server(decision, "web-1").id == wanted
        assert server(decision, "web-2").id == wanted % LARGEST_ID + 1

    def test_new_server_does_not_get_the_id_of_a_server_of_the_template(self) -> None:
        """HAProxy refuses a file in which two servers of a backend have the same id."""
        wanted = server(Balancer().receives(0, web(2)), "web-2").id
        view = PolicyInput(served={}, answering={}, health_score=0, template_servers={"nodes": {"sorry": wanted}})
        decision = decide(table_of(web(2)), (NODES,), view, LIMITS, 0)
        assert server(decision, "web-2").id == wanted % LARGEST_ID + 1

    def test_server_gives_up_its_id_to_a_new_server_of_the_template(self) -> None:
        """The other servers keep their ids."""
        lines = Balancer().receives(0, web(1), web(2)).lines
        taken, kept = (lines["nodes"][name].id for name in ("web-1", "web-2"))
        view = PolicyInput(served=lines, answering={}, health_score=0, template_servers={"nodes": {"sorry": taken}})
        decision = decide(table_of(web(1), web(2)), (NODES,), view, LIMITS, 0)
        assert [server(decision, name).id for name in ("web-1", "web-2")] == [taken % LARGEST_ID + 1, kept]

    def test_id_of_a_name_is_the_same_in_each_version(self) -> None:
        """Balancers of different versions then show the same id, and an update changes none."""
        assert server(Balancer().receives(0, web(1))).id == WEB_1_ID

    def test_two_names_with_the_same_id_get_different_ids(self) -> None:
        """The first name gets the id and the other one the next. Each keeps its id when the other one has left."""
        one, other = record("web-58225", "10.0.0.1"), record("web-59763", "10.0.0.2")
        alone = [server(Balancer().receives(0, newcomer), newcomer.name.decode()).id for newcomer in (one, other)]
        assert alone[0] == alone[1], "these two names were found by a search: find another pair"
        balancer = Balancer()
        lines = balancer.receives(0, other, one).lines["nodes"]
        assert (lines["web-58225"].id, lines["web-59763"].id) == (alone[0], alone[0] + 1)
        assert server(balancer.receives(1, other), "web-59763").id == alone[0] + 1

    def test_ids_of_thousands_of_servers_are_unique(self) -> None:
        """All of them are within HAProxy's range."""
        records = [record(f"web-{number}", f"10.1.{number >> 8}.{number & 255}") for number in range(3000)]
        ids = [line.id for line in Balancer(MANY).receives(0, *records).backends[0].servers]
        assert len(set(ids)) == 3000
        assert all(1 <= number <= LARGEST_ID for number in ids)


def decided(*records, served=None, in_order=True):
    first = frozenset({"nodes"} if in_order else ())
    view = PolicyInput(served=served or {}, answering={}, health_score=0, filled_in_order=first)
    return decide(table_of(*records), (MANY,), view, LIMITS, 0).lines


def machines(*names):
    return [record(name, f"10.0.{number // 200}.{number % 200 + 1}") for number, name in enumerate(names)]


def by_id(lines):
    return sorted(lines["nodes"], key=lambda name: lines["nodes"][name].id)


class TestBalanceFirst:
    """HAProxy fills the servers in the order of their ids."""

    @pytest.mark.parametrize(
        "names",
        [
            ["app0", "app1", "app2", "app5", "app10", "app100000", "spare"],
            ["web02", "app3", "app20240101"],
            ["app2.dc9.example.org", "app10.dc1.example.org"],
            ["10.0.0.9", "10.0.0.10"],
        ],
    )
    def test_ids_follow_the_number_of_the_machine(self, names):
        assert by_id(decided(*machines(*names))) == names

    def test_suffix_of_an_agent_does_not_count_and_a_range_is_in_order(self):
        one = record("app1-900000", "10.0.0.1", node="app1", port="3001", port_count="3")
        two = record("app2-000001", "10.0.0.2", node="app2")
        assert by_id(decided(one, two)) == [*(f"app1-900000:{port}" for port in (3001, 3002, 3003)), "app2-000001"]

    def test_restarted_agent_does_not_get_the_id_of_its_server_that_still_drains(self):
        old, new = (decided(record(name, "10.0.0.1", node="app1"))["nodes"][name] for name in ("app1-a", "app1-b"))
        assert old.id != new.id

    def test_join_renumbers_nobody(self):
        before = decided(*machines("app2", "app9", "spare"))
        after = decided(*machines("app2", "app9", "spare", "app1", "app5", "web2"), served=before)
        assert before["nodes"].items() <= after["nodes"].items()

    def test_more_machines_with_one_number_than_its_block_has_ids(self):
        records = machines(*(f"site{number}-app1" for number in range(1100)))
        lines = decided(*records)
        assert len({each.id for each in lines["nodes"].values()}) == 1100
        assert decided(*records, served=lines) == lines

    def test_ids_follow_an_upgrade_or_an_edit_of_the_algorithm(self):
        records = machines("app1", "app2", "app5", "spare")
        hashed, ordered = decided(*records, in_order=False), decided(*records)
        assert by_id(hashed) != by_id(ordered)
        assert decided(*records, served=hashed) == ordered
        assert decided(*records, served=ordered, in_order=False)["nodes"]["app5"] == hashed["nodes"]["app5"]
