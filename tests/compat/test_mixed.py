"""Clusters in the middle of an upgrade."""

import json

import pytest

from tests.compat.releases import (
    COMMITS,
    PRESENT,
    V0_1B,
    V0_3,
    V0_4,
    ShippedBalancer,
    since,
    sparing,
)
from tests.support.deploying import Run, Site, visitors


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


def test_new_balancer_drains_the_nodes_of_all_releases(tmp_path, installed):
    check_states(tmp_path, PRESENT, map(installed, COMMITS))


@pytest.mark.parametrize("commit", sparing(since(V0_1B)))  # the first release's query names no node
def test_balancer_of_a_release_drains_a_new_node(tmp_path, release):
    check_states(tmp_path, release, [PRESENT])


@pytest.mark.parametrize("commit", sparing([V0_1B, *since(V0_4)]))
def test_balancers_of_two_releases_respond_to_each_other(tmp_path_factory, installed, commit):
    """The first release has no queries between balancers."""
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


@pytest.mark.release  # a live run with 0.3.0
def test_deploy_goes_on_beside_a_balancer_without_the_switch(tmp_path_factory, installed):
    with (
        ShippedBalancer(tmp_path_factory.mktemp("b"), installed(V0_3)) as old,
        ShippedBalancer(tmp_path_factory.mktemp("b"), PRESENT) as new,
    ):
        old.agent.join = (new.agent.gossip,)
        new.start()
        old.start()
        site = Site(new)
        first = site.start("1")
        for balancer in (old, new):
            balancer.until(lambda each=balancer: takes_traffic(each, first) and each.get()[0] == 200, "the site")

        with visitors([old, new], ["GET /"]):
            assert Run(site, "bad", {"GET .*": 500}, ["--watch=30"]).finish() == 1
        assert list(site.containers.values()) == [first]

        with visitors([old, new], ["GET /"]) as answers:
            run = Run(site, "2")
            assert run.finish() == 0, run.messages
        assert "older than 0.4.0" in run.messages
        assert "not all are drained" not in run.messages
        assert list(site.containers.values()) == run.started
        assert {answer.status for answer in answers} == {200}
