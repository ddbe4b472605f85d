"""Clusters in the middle of an upgrade."""

import json

from tests.compat.releases import PRESENT, ShippedBalancer


def takes_traffic(balancer, node):
    server = balancer.running_server(node.name)
    return server is not None and server.weight > 0 and server.state.value == "ready"


def check_states(directory, of_balancer, of_nodes):
    """Take one node of each release through the states, beside one that keeps serving."""
    with ShippedBalancer(directory, of_balancer) as balancer:
        balancer.start()
        nodes, other = [balancer.add_node(each) for each in of_nodes], balancer.add_node(PRESENT)
        balancer.wait_served(*nodes, other)
        with balancer.traffic(rate=50):
            for state in ("drain", "maint", "ready"):
                balancer.succeed(of_balancer, state, *(node.name for node in nodes), "--timeout", "30")
                for node in nodes:
                    wait_state(balancer, node, state)
                balancer.wait_converged()
                assert {takes_traffic(balancer, node) for node in nodes} == {state == "ready"}
                assert takes_traffic(balancer, other)


def wait_state(balancer, node, state):
    balancer.until(lambda: balancer.daemon.server(node.name)["state"] == state, state)


def test_new_balancer_drains_a_node_of_the_release(tmp_path, release):
    check_states(tmp_path, PRESENT, [release])


def test_balancer_of_the_release_drains_a_new_node(tmp_path, release):
    check_states(tmp_path, release, [PRESENT])


def test_balancers_of_two_releases_respond_to_each_other(tmp_path_factory, installed, commit):
    earlier = installed(commit)
    with (
        ShippedBalancer(tmp_path_factory.mktemp("b"), earlier) as old,
        ShippedBalancer(tmp_path_factory.mktemp("b"), PRESENT) as new,
    ):
        new.agent.join = (old.agent.gossip,)
        old.start()
        new.start()
        nodes = [old.add_node(PRESENT), old.add_node(earlier)]
        for balancer in (old, new):
            balancer.wait_served(*nodes)
        for balancer, release, peer in ((old, earlier, new), (new, PRESENT, old)):
            balancer.until(lambda each=balancer: each.daemon.get("/v1/balancers")["agree"], "both to agree")
            assert len(json.loads(balancer.succeed(release, "balancers", "--json"))["balancers"]) == 2
            mark = peer.daemon.mark()
            balancer.succeed(release, "drain", nodes[0].name, "--wait", "30", "--timeout", "30")
            peer.until(lambda each=peer: not takes_traffic(each, nodes[0]), "the other balancer to drain the node")
            peer.daemon.wait_event("operator.acted", mark)
            balancer.succeed(release, "ready", nodes[0].name, "--timeout", "30")
            for each in (old, new):
                each.wait_served(*nodes)
