"""Clusters in the middle of an upgrade."""

import json

import pytest

from tests.compat.releases import PRESENT, SECOND, ShippedBalancer


def takes_traffic(balancer, node):
    server = balancer.running_server(node.name)
    return server is not None and server.weight > 0 and server.state.value == "ready"


@pytest.mark.parametrize("is_new", [True, False], ids=["new balancer, old node", "old balancer, new node"])
def test_balancer_drains_a_node_of_another_release(tmp_path, release, is_new):
    of_balancer, of_node = (PRESENT, release) if is_new else (release, PRESENT)
    with ShippedBalancer(tmp_path, of_balancer) as balancer:
        balancer.start()
        node, other = balancer.add_node(of_node), balancer.add_node(of_node)
        balancer.wait_served(node, other)
        with balancer.traffic(rate=50):
            for state in ("drain", "maint", "ready"):
                balancer.succeed(of_balancer, state, node.name, "--timeout", "30")
                balancer.until(lambda state=state: balancer.daemon.server(node.name)["state"] == state, state)
                balancer.wait_converged()
                assert takes_traffic(balancer, node) == (state == "ready")
                assert takes_traffic(balancer, other)


def test_balancers_of_two_releases_respond_to_each_other(tmp_path_factory, installed):
    """The first release has no queries between balancers."""
    second = installed(SECOND)
    with (
        ShippedBalancer(tmp_path_factory.mktemp("b"), second) as old,
        ShippedBalancer(tmp_path_factory.mktemp("b"), PRESENT) as new,
    ):
        new.agent.join = (old.agent.gossip,)
        old.start()
        new.start()
        nodes = [old.add_node(PRESENT), old.add_node(second)]
        for balancer in (old, new):
            balancer.wait_served(*nodes)
        for balancer, release, peer in ((old, second, new), (new, PRESENT, old)):
            balancer.until(lambda each=balancer: each.daemon.get("/v1/balancers")["agree"], "both to agree")
            assert len(json.loads(balancer.succeed(release, "balancers", "--json"))["balancers"]) == 2
            mark = peer.daemon.mark()
            balancer.succeed(release, "drain", nodes[0].name, "--wait", "30", "--timeout", "30")
            peer.until(lambda each=peer: not takes_traffic(each, nodes[0]), "the other balancer to drain the node")
            peer.daemon.wait_event("operator.acted", mark)
            balancer.succeed(release, "ready", nodes[0].name, "--timeout", "30")
            for each in (old, new):
                each.wait_served(*nodes)
