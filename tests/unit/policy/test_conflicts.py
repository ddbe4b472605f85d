"""Conflicts of members with the same address and port."""

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.members.table import EMPTY, advance, inherit
from rosterd.model import AdminState, MemberRecord, Server
from rosterd.policy import Exclusion, PolicyInput, decide
from rosterd.policy.inputs import EndpointUse
from rosterd.settings import ServiceSettings
from testbed.members import forms_of, record, table_of
from tests.support.deciding import LIMITS, NODES, VIEW, Balancer, names, web


class TestConflicts:
    """Two members claim one address and port."""

    def test_server_that_has_the_endpoint_keeps_it(self) -> None:
        """The other name is first in the order, but an attacker or a typing error must take nothing over."""
        balancer = Balancer()
        balancer.receives(0, record("web-5", "10.0.0.1"))
        decision = balancer.receives(1, record("web-5", "10.0.0.1"), record("web-1", "10.0.0.1"))
        assert names(decision) == ["web-5"]
        assert decision.exclusions == (Exclusion.conflict("nodes", "web-1", "web-5"),)

    @pytest.mark.parametrize("notation", forms_of("10.0.0.1"))
    def test_another_notation_of_an_address_is_the_same_endpoint(self, notation: str) -> None:
        """A translator or tunnel delivers to the IPv4 address, so the other member would get its requests twice."""
        balancer = Balancer()
        balancer.receives(0, record("web-5", "10.0.0.1"))
        decision = balancer.receives(1, record("web-5", "10.0.0.1"), record("web-1", notation))
        assert names(decision) == ["web-5"]
        assert decision.exclusions == (Exclusion.conflict("nodes", "web-1", "web-5"),)

    def test_server_keeps_its_endpoint_where_no_history_is_known(self) -> None:
        """A dry run knows what HAProxy runs, but not for how long."""
        records = record("web-5", "10.0.0.1"), record("web-1", "10.0.0.1")
        table, _ = advance(EMPTY, records, 0, served=())
        lines = decide(table_of(records[0]), (NODES,), VIEW, LIMITS, 0).lines
        decision = decide(table, (NODES,), replace(VIEW, served=lines), LIMITS, 1)
        assert decision.exclusions == (Exclusion.conflict("nodes", "web-1", "web-5"),)

    def test_server_keeps_its_endpoint_when_another_one_moves_there(self) -> None:
        """The server that moves waits until the endpoint is free."""
        balancer = Balancer()
        balancer.receives(0, record("a", port="80"), record("b", port="81"))
        decision = balancer.receives(1, record("a", port="81"), record("b", port="81"))
        assert names(decision) == ["b"]
        assert decision.exclusions == (Exclusion.conflict("nodes", "a", "b"),)

    def test_first_name_gets_an_endpoint_that_is_claimed_twice_at_once(self) -> None:
        """All balancers of the cluster come to the same decision."""
        decision = Balancer().receives(0, record("web-5", "10.0.0.1"), record("web-1", "10.0.0.1"))
        assert names(decision) == ["web-1"]

    def test_next_claimant_takes_over_a_free_endpoint(self) -> None:
        """It gets the endpoint as soon as the holder has left."""
        balancer = Balancer()
        balancer.receives(0, record("web-1"), record("web-5"))
        decision = balancer.receives(1, record("web-1", status="left"), record("web-5"))
        assert names(decision) == ["web-5"]
        assert decision.exclusions == ()

    def test_two_members_can_swap_their_ports(self) -> None:
        """Each endpoint is wanted once, so there is no conflict."""
        balancer = Balancer()
        balancer.receives(0, record("a", port="80"), record("b", port="81"))
        decision = balancer.receives(1, record("a", port="81"), record("b", port="80"))
        assert [(line.name, line.port) for line in decision.backends[0].servers] == [("a", 81), ("b", 80)]

    def test_server_in_maintenance_displaces_no_ready_one(self) -> None:
        """This also holds at the start, when neither of them has the endpoint yet."""
        idle_claimant = record("aaa", "10.0.0.1", state="maint")
        decision = Balancer().receives(0, web(1), idle_claimant)
        assert names(decision) == ["web-1"]
        assert decision.exclusions == (Exclusion.conflict("nodes", "aaa", "web-1"),)

    @pytest.mark.parametrize("reported", [(), (record("b", "10.0.0.1"),)])
    def test_running_server_with_traffic_keeps_the_endpoint_that_two_servers_have(
        self, reported: Sequence[MemberRecord]
    ) -> None:
        """A daemon starts while `a` drains and `b` has the endpoint already. The agent may have listed them or not."""
        draining, serving = (
            Server(name, number, IPv4Address("10.0.0.1"), 3000, weight, AdminState.READY)
            for name, number, weight in (("a", 1, 0), ("b", 2, 100))
        )
        table, _ = advance(inherit(["a", "b"], 0.0), reported, 1.0, served=["a", "b"])
        view = PolicyInput(served={"nodes": {"a": draining, "b": serving}}, answering={}, health_score=0)
        decision = decide(table, (NODES,), view, LIMITS, 1.0)
        assert decision.lines == {"nodes": {"b": serving}}

    @pytest.mark.parametrize("away", ["left", "failed"])
    @pytest.mark.parametrize("other_state", ["ready", "drain", "maint"])
    def test_member_that_returns_gets_its_endpoint_back(self, away: str, other_state: str) -> None:
        """Another claimant can take the endpoint during a short absence, but must not keep it."""
        other = record("aaa", "10.0.0.1")
        balancer = Balancer()
        balancer.receives(0, web(1))
        assert names(balancer.receives(1, web(1, away), other)) == ["aaa"]
        balancer.receives(2, web(1, away), record("aaa", "10.0.0.1", state=other_state))
        assert names(balancer.receives(3, web(1), record("aaa", "10.0.0.1", state=other_state))) == ["web-1"]
        assert names(balancer.receives(4, web(1), other)) == ["web-1"]

    @pytest.mark.parametrize("idle", [{"state": "drain"}, {"state": "maint"}, {"weight": "0"}])
    def test_idle_claimant_does_not_displace_a_held_server(self, idle: dict[str, str]) -> None:
        """The failed member may still serve."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        idle_claimant = record("aaa", "10.0.0.1", **idle)
        assert names(balancer.receives(1, web(1, "failed"), idle_claimant)) == ["web-1"]
        assert names(balancer.receives(2, web(1), idle_claimant)) == ["web-1"]

    def test_drained_server_gives_its_endpoint_to_a_new_member(self) -> None:
        """A node that restarts may have a new name, and the endpoint would serve no request otherwise."""
        balancer = Balancer()
        balancer.receives(0, record("web-1-a", "10.0.0.1"))
        balancer.receives(1, record("drained", "10.0.0.1"))
        balancer.receives(2, record("drained", "10.0.0.1", state="drain"))
        decision = balancer.receives(3, record("drained", "10.0.0.1", state="drain"), record("web-1-b", "10.0.0.1"))
        assert names(decision) == ["web-1-b"]

    def test_former_owner_has_its_endpoint_back_only_while_it_takes_traffic(self) -> None:
        """It must not keep its successor out of service."""
        balancer = Balancer()
        balancer.receives(0, record("former", "10.0.0.1"))
        balancer.receives(1, web(1))
        assert names(balancer.receives(2, web(1), record("former", "10.0.0.1"))) == ["former"]
        assert names(balancer.receives(3, web(1), record("former", "10.0.0.1", state="drain"))) == ["web-1"]

    def test_former_owner_that_returns_drained_leaves_its_endpoint_to_a_new_member(self) -> None:
        """It has no running requests that would need time to end."""
        balancer = Balancer()
        balancer.receives(0, record("former", "10.0.0.1"))
        balancer.receives(1)
        balancer.receives(2, record("former", "10.0.0.1", "left"))
        assert names(balancer.receives(3, record("former", "10.0.0.1", state="drain"), web(1))) == ["web-1"]

    def test_drained_server_keeps_its_endpoint_from_a_new_member(self) -> None:
        """Another name for its address must not send requests to a server that drains."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, state="drain"))
        assert names(balancer.receives(2, web(1, state="drain"), record("aaa", "10.0.0.1"))) == ["web-1"]

    def test_failed_member_does_not_take_the_endpoint_of_a_server_that_drains(self) -> None:
        """HAProxy may run both when the daemon starts. An alive member that served there would get the endpoint."""
        first, second = (
            Server(name, number, IPv4Address("10.0.0.1"), 3000, weight, AdminState.READY)
            for name, number, weight in (("a", 1, 0), ("b", 2, 100))
        )
        uses = EndpointUse("a"), EndpointUse("b")
        view = replace(VIEW, served={"nodes": {"a": first, "b": second}}, history={("nodes", *first.endpoint): uses})
        for status, serves in (("failed", "a"), ("alive", "b")):
            table = table_of(record("a", state="drain"), record("b", status=status))
            assert names(decide(table, (NODES,), view, LIMITS, 1)) == [serves]

    def test_former_owner_is_forgotten_after_the_longest_hold(self) -> None:
        """Addresses are reused, so a member that returns much later has no claim."""
        balancer = Balancer()
        balancer.receives(0, record("former", "10.0.0.1"))
        balancer.receives(1, web(1))
        balancer.decides(2)
        now = 3 + LIMITS.max_hold_s
        assert names(balancer.receives(now, web(1), record("former", "10.0.0.1"))) == ["web-1"]

    def test_one_endpoint_may_serve_two_services(self) -> None:
        """Only members of the same service conflict."""
        second = ServiceSettings(name="second", hosts=("second.example",))
        decision = Balancer(NODES, second).receives(0, web(1))
        assert (names(decision), names(decision, "second")) == (["web-1"], ["web-1"])
