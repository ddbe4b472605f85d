"""Clusters in the middle of an upgrade."""

import json

from tests.compat.releases import PRESENT, ShippedBalancer

LAST_WITHOUT_ENTRIES = "a6818b60"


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


def test_balancer_of_the_release_passes_an_entry_on_and_follows_after_its_upgrade(tmp_path_factory, installed):
    earlier = installed(LAST_WITHOUT_ENTRIES)
    with (
        ShippedBalancer(tmp_path_factory.mktemp("b"), earlier) as old,
        ShippedBalancer(tmp_path_factory.mktemp("b"), PRESENT) as new,
    ):
        new.agent.join = (old.agent.gossip,)
        old.start()
        new.start()
        stock, with_old_handler = old.add_web(), old.add_node(earlier)
        for balancer in (old, new):
            balancer.wait_served(stock, with_old_handler)
        done = new.command(PRESENT, "drain", stock.name, "--timeout", "2")
        assert (done.returncode, f"{old.agent.name} runs an older rosterd" in done.stderr) == (10, True), done.stderr
        new.succeed(PRESENT, "weight", with_old_handler.name, "7", "--skip-balancer", old.agent.name)
        for word in ("maint", "ready"):
            old.succeed(earlier, word, "--service", "nodes")
            new.succeed(PRESENT, word, "--service", "nodes")
        assert (takes_traffic(old, stock), takes_traffic(new, stock)) == (True, False)

        new.switch_to(earlier)  # the way back
        assert takes_traffic(new, stock)
        old.switch_to(PRESENT)
        assert not takes_traffic(old, stock)
        assert old.running_server(with_old_handler.name).weight == 7
