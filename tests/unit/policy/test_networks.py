"""The addresses at which servers may be."""

from ipaddress import IPv4Address

import pytest

from rosterd.model import MemberRecord
from rosterd.policy import Category, Decision, Exclusion, Own, PolicyInput, decide
from rosterd.policy.exclusions import OUTSIDE_NETWORKS, OWN_LISTENER
from rosterd.settings import PolicySettings
from testbed.members import forms_of, record, table_of
from tests.support.deciding import LIMITS, NODES, Balancer, names, web

OWN = IPv4Address("10.0.0.9")
LOOPBACK = IPv4Address("127.0.0.1")


class TestAddresses:
    """The addresses and ports at which servers may be."""

    def decided(self, *records: MemberRecord, limits: PolicySettings = LIMITS) -> Decision:
        """Decide for a balancer at 10.0.0.9 that listens on port 80."""
        own = Own(addresses=frozenset({OWN, LOOPBACK}), binds=frozenset({(OWN, 80)}))
        view = PolicyInput(served={}, answering={}, health_score=0, own=own)
        return decide(table_of(*records), (NODES,), view, limits, 0)

    @pytest.mark.parametrize("address", ["127.0.0.1", "127.9.9.9", "::1", *forms_of("127.0.0.1")])
    def test_member_with_a_loopback_address_is_barred(self, address: str) -> None:
        """Otherwise a program that reaches the gossip port could reach services on loopback."""
        decision = self.decided(record("evil", address), web(1))
        assert names(decision) == ["web-1"]
        assert [each.name for each in decision.excluded[Category.BARRED]] == ["evil"]

    def test_member_with_the_name_of_a_server_of_the_template_is_barred(self) -> None:
        """HAProxy accepts each name once in a service. In another service the name is free."""
        for service, barred in (("nodes", ["web-1"]), ("other", [])):
            view = PolicyInput(served={}, answering={}, health_score=0, template_servers={service: {"web-1": None}})
            decision = decide(table_of(web(1)), (NODES,), view, LIMITS, 0)
            assert [each.name for each in decision.excluded[Category.BARRED]] == barred

    @pytest.mark.parametrize("address", [str(OWN), *forms_of(str(OWN))])
    def test_own_address_is_barred_at_every_port_that_is_not_in_the_settings(self, address: str) -> None:
        """A member could otherwise have requests sent to a database or an agent beside the balancer."""
        db, site = record("db", address, port="5432"), record("site", address, port="8080")
        assert names(self.decided(db, site)) == []
        limits = PolicySettings.model_validate({"own_ports": [8080], "networks": ["10.0.0.0/8", "::/0"]})
        decision = self.decided(db, site, limits=limits)
        assert names(decision) == ["site"]
        (barred,) = decision.excluded[Category.BARRED]
        assert "this machine's own address: policy.own_ports does not name port 5432" in barred.reason

    @pytest.mark.parametrize(
        ("address", "port", "reason"),
        [
            ("127.0.0.1", "81", "address 127.0.0.1 is loopback, which policy.networks does not name"),
            (
                "64:ff9b::7f00:1",
                "81",
                "address 64:ff9b::7f00:1, which leads to 127.0.0.1, is loopback, which policy.networks does not name",
            ),
            ("64:ff9b::a00:9", "80", "64:ff9b::a00:9, which leads to 10.0.0.9, port 80 is the balancer's own"),
            (
                "10.0.0.9",
                "81",
                "10.0.0.9 is this machine's own address: policy.own_ports does not name port 81",
            ),
        ],
    )
    def test_reason_names_the_address_and_where_it_leads(self, address: str, port: str, reason: str) -> None:
        """An operator needs both to find what to change."""
        (found,) = self.decided(record("a", address, port=port)).exclusions
        assert (found.name, found.reason) == ("a", reason)
        assert found.kind.setting == next((word for word in reason.split() if word.startswith("policy.")), "")

    def test_own_port_of_the_balancer_is_barred_even_if_the_settings_allow_it(self) -> None:
        """HAProxy would send requests to itself without end."""
        limits = PolicySettings.model_validate({"own_ports": [80]})
        decision = self.decided(record("loop", str(OWN), port="80"), limits=limits)
        assert decision.exclusions == (
            Exclusion(OWN_LISTENER, "nodes", "loop", "10.0.0.9 port 80 is the balancer's own"),
        )

    def test_port_of_the_balancer_is_free_at_other_addresses(self) -> None:
        """Most web servers listen on the same port as the balancer."""
        assert names(self.decided(record("web-1", port="80"))) == ["web-1"]

    def test_loopback_address_in_the_networks_is_no_own_address(self) -> None:
        """A cluster on one machine has its web servers there, at any port."""
        limits = PolicySettings.model_validate({"networks": ["127.0.0.0/8"]})
        assert names(self.decided(record("local", "127.0.0.1", port="3001"), limits=limits)) == ["local"]

    def test_member_outside_the_networks_of_the_settings_is_barred(self) -> None:
        """The networks may include loopback."""
        limits = PolicySettings.model_validate({"networks": ["10.0.0.0/30", "127.0.0.0/8", "fd00::/8"]})
        six, local, far = record("six", "fd00::1"), record("local", "127.0.0.1"), record("far", "10.0.0.4")
        decision = self.decided(web(1), six, local, far, limits=limits)
        assert names(decision) == ["local", "six", "web-1"]
        other = self.decided(record("other", "::a00:1"), limits=limits)
        assert other.exclusions == (
            Exclusion(OUTSIDE_NETWORKS, "nodes", "other", "address ::a00:1 is in none of policy.networks"),
        )
        assert decision.exclusions == (
            Exclusion(OUTSIDE_NETWORKS, "nodes", "far", "address 10.0.0.4 is in none of policy.networks"),
        )

    def test_held_server_outside_the_networks_is_removed(self) -> None:
        """The settings also apply to failed members and to those in quarantine."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2), web(3))
        balancer.receives(1, web(1, "failed"), web(2, port="x"), web(3))
        assert names(balancer.decides(2)) == ["web-1", "web-2", "web-3"]
        balancer.limits = PolicySettings.model_validate({"networks": ["10.0.0.3/32"]})
        assert names(balancer.decides(3)) == ["web-3"]
