"""Ids of servers."""

from __future__ import annotations

from ipaddress import IPv4Address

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
