"""Candidates for a service, and their server lines."""

from ipaddress import IPv4Address, IPv6Address

import pytest

from rosterd.model import AdminState, Server
from rosterd.settings import ServiceSettings
from testbed.members import record
from tests.support.deciding import LONGEST, NODES, Balancer, names, server, web


class TestAlive:
    """Members that Serf reports as alive are served, and HAProxy's checks decide about their traffic."""

    def test_member_without_tags_gets_port_and_weight_of_the_service(self) -> None:
        """The tags `port` and `weight` are optional."""
        service = ServiceSettings(name="nodes", port=8080, weight=50)
        line = server(Balancer(service).receives(0, web(1)))
        assert (line.address, line.port, line.weight) == (IPv4Address("10.0.0.1"), 8080, 50)
        assert line.state is AdminState.READY

    def test_tags_of_a_member_take_precedence_over_the_service(self) -> None:
        """A weight of 0 is a weight, too."""
        line = server(Balancer().receives(0, web(1, port="81", weight="0", state="maint")))
        assert (line.port, line.weight, line.state) == (81, 0, AdminState.MAINT)

    @pytest.mark.parametrize("state", AdminState)
    def test_state_of_a_server_is_that_of_its_tag(self, state: AdminState) -> None:
        """A server in drain or maintenance keeps its line, so that it can return without a new one."""
        assert server(Balancer().receives(0, web(1, state=state.value))).state is state

    def test_alive_member_is_served_although_its_check_fails(self) -> None:
        """HAProxy itself keeps requests away from such a server."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.check_of("web-1", passes=False)
        assert names(balancer.decides(LONGEST * 10)) == ["web-1"]

    def test_member_with_another_role_is_not_served(self) -> None:
        """The balancer itself is a member, too."""
        assert names(Balancer().receives(0, record("lb-1", role="balancer"))) == []

    def test_member_with_an_ipv6_address_serves(self) -> None:
        """Addresses of both versions are equal."""
        assert server(Balancer().receives(0, record("web-1", "2001:db8::1"))).address == IPv6Address("2001:db8::1")


class TestLeaving:
    """Members that Serf reports as leaving or left have announced that themselves."""

    @pytest.mark.parametrize("status", ["leaving", "left"])
    def test_member_that_leaves_is_removed_at_once(self, status: str) -> None:
        """It is not held, even if its check passes."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-1", passes=True)
        decision = balancer.receives(1, web(1, status), web(2))
        assert names(decision) == ["web-2"]
        assert decision.held == ()

    def test_member_that_left_may_return(self) -> None:
        """It is then served like any member that joins."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, "left"))
        assert names(balancer.receives(2, web(1))) == ["web-1"]


class TestUpdated:
    """Changed tags are considered in the next decision."""

    def test_changed_tags_change_the_line_and_keep_its_id(self) -> None:
        """Port, weight, state and address may all change. For HAProxy it is still the same server."""
        balancer = Balancer()
        before = server(balancer.receives(0, web(1)))
        after = server(balancer.receives(1, record("web-1", "10.0.0.9", port="81", weight="3", state="drain")))
        assert after == Server("web-1", before.id, IPv4Address("10.0.0.9"), 81, 0, AdminState.DRAIN)

    def test_member_that_changes_its_role_changes_its_service(self) -> None:
        """It leaves one service and joins the other in the same decision."""
        cache = ServiceSettings(name="cache", match={"role": "cache"}, hosts=("cache.example",))
        balancer = Balancer(NODES, cache)
        balancer.receives(0, web(1))
        decision = balancer.receives(1, web(1, role="cache"))
        assert (names(decision), names(decision, "cache")) == ([], ["web-1"])


class TestServices:
    """The services that a member serves."""

    def test_all_tags_of_the_match_must_agree(self) -> None:
        """A member that has only some of the tags is not served."""
        service = ServiceSettings(name="nodes", match={"role": "backend", "tier": "gold"})
        decision = Balancer(service).receives(0, web(1), web(2, tier="gold"), web(3, tier="silver"))
        assert names(decision) == ["web-2"]

    def test_each_service_has_a_backend(self) -> None:
        """The backends are in the order of the settings, also without servers."""
        second = ServiceSettings(name="a-second", hosts=("second.example",))
        assert [backend.service for backend in Balancer(NODES, second).receives(0).backends] == ["nodes", "a-second"]


class TestPorts:
    """Ports of a node that serves several services."""

    WEB = ServiceSettings(name="web", port=3000)
    GRPC = ServiceSettings(name="grpc", port=9000, mode="tcp", bind=":50051")
    ADMIN = ServiceSettings(name="admin", port=3000, hosts=("admin.example.org",))

    def ports(self, *services: ServiceSettings, **tags: str) -> dict[str, int]:
        """Return the port of the one member in each service."""
        decision = Balancer(*services).receives(0, web(1, **tags))
        return {backend.service: backend.servers[0].port for backend in decision.backends}

    def test_tag_port_does_not_change_a_service_with_another_port(self) -> None:
        """Otherwise requests over gRPC would go to the web server, which is up."""
        assert self.ports(self.WEB, self.GRPC, port="8080") == {"web": 8080, "grpc": 9000}

    def test_services_with_the_same_port_share_the_tag(self) -> None:
        """They are the same web server under several names."""
        found = self.ports(self.WEB, self.GRPC, self.ADMIN, port="8080")
        assert found == {"web": 8080, "grpc": 9000, "admin": 8080}

    def test_tag_for_a_single_service_takes_precedence(self) -> None:
        """This also holds for services with the same port."""
        tags = {"port": "8080", "port.grpc": "9001", "port.admin": "3001"}
        assert self.ports(self.WEB, self.GRPC, self.ADMIN, **tags) == {"web": 8080, "grpc": 9001, "admin": 3001}

    def test_tag_port_applies_to_the_only_service_that_the_member_matches(self) -> None:
        """Services that the member does not match are not considered."""
        other = ServiceSettings(name="other", port=1234, match={"role": "other"})
        assert Balancer(other, self.GRPC).receives(0, web(1, port="8080")).backends[1].servers[0].port == 8080

    def test_tag_drains_a_member_in_one_service(self) -> None:
        """The member keeps its traffic in the other service."""
        decision = Balancer(self.WEB, self.GRPC).receives(0, web(1), web(2, **{"state.grpc": "drain"}))
        found = {backend.service: [server.state.value for server in backend.servers] for backend in decision.backends}
        assert found == {"web": ["ready", "ready"], "grpc": ["ready", "drain"]}


class TestTagsForTemplates:
    """Servers have the tags that the settings list, for use in templates."""

    ZONED = ServiceSettings(name="nodes", tags={"zone": "[a-z]+"})

    def test_server_has_the_listed_tags_of_its_member(self) -> None:
        """A change of such a tag changes the server. Other tags are left out."""
        balancer = Balancer(self.ZONED)
        assert server(balancer.receives(0, web(1, zone="eu", colour="blue"))).tags == {"zone": "eu"}
        assert server(balancer.receives(1, web(1, zone="us"))).tags == {"zone": "us"}
        assert server(balancer.receives(2, web(1))).tags == {"zone": ""}

    def test_failed_member_gives_an_inherited_line_its_tags(self) -> None:
        """HAProxy ran the server before the daemon started, and knows no tags."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.services = (self.ZONED,)
        assert server(balancer.receives(1, web(1, "failed", zone="eu"))).tags == {"zone": "eu"}
