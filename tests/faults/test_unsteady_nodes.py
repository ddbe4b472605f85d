"""Nodes that flap, that seem to fail, that share an address, or that return under another name."""

import time
from pathlib import Path

import pytest

from testbed.balancer import SECOND_PORTS, Balancer, WebNode, throughout

MINUTE_S = 60.0
EVERY_S = 2.0
SEEN_WITHIN_S = 120.0


@pytest.mark.minutes
def test_node_that_joins_and_leaves_repeatedly_is_damped_and_admitted_later(tmp_path: Path) -> None:
    """There is no reload and no failed request."""
    with Balancer(tmp_path, {"policy": {"flap_limit": 3, "flap_half_life_s": 20.0}}) as balancer:
        balancer.start()
        steady = balancer.add_web()
        balancer.wait_served(steady)
        with balancer.traffic():
            web = balancer.add_web()
            end = time.monotonic() + MINUTE_S
            while time.monotonic() < end:
                time.sleep(EVERY_S)
                web.agent.leave()
                web = balancer.add_web_agent(web.server, web.name)
            assert balancer.daemon.events("server.damped", server=web.name) != []
            balancer.until(lambda: web.name in balancer.running_names(), "the admission of the node", 3 * MINUTE_S)
            balancer.wait_served(steady, web)
        assert balancer.daemon.events("server.admitted", server=web.name) != []
        assert balancer.daemon.status()["reloads"] == 0
        assert balancer.daemon.member(web.name)["departures"] > 1.0


@pytest.mark.minutes
def test_node_whose_gossip_fails_repeatedly_serves_all_the_time(tmp_path: Path) -> None:
    """Its web server answers requests, so damping does not apply."""
    with Balancer(tmp_path, {"policy": {"flap_limit": 1, "flap_half_life_s": 300.0}}) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(4)]
        balancer.wait_served(*webs)
        shaky = webs[0]
        with balancer.traffic() as load:
            for _ in range(3):
                mark = balancer.daemon.mark()
                shaky.agent.pause()
                balancer.daemon.wait_event("member.failed", mark, SEEN_WITHIN_S, member=shaky.name)
                shaky.agent.resume()
                balancer.daemon.wait_event("member.returned", mark, SEEN_WITHIN_S, member=shaky.name)
                assert shaky.name in balancer.running_names()
            throughout(lambda: shaky.name in balancer.running_names(), 1.0, "the server in HAProxy")
        assert shaky.address in {sample.backend for sample in load.samples[-100:]}
        assert balancer.daemon.member(shaky.name)["departures"] > 1.0  # enough to damp a server that is not in HAProxy
        assert balancer.daemon.status()["reloads"] == 0


def test_new_node_replaces_a_failed_one_at_the_same_address(tmp_path: Path) -> None:
    """HAProxy never has both servers."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        other, old = balancer.add_web(), balancer.add_web()
        balancer.wait_served(other, old)
        with balancer.traffic():
            old.agent.kill()
            balancer.daemon.wait_event("member.failed", within=SEEN_WITHIN_S, member=old.name)
            new = balancer.add_web_agent(old.server, "newcomer")
            balancer.until(lambda: balancer.running_names() == {other.name, new.name}, "the new server in its place")
        assert addresses(balancer) == [other.address, new.address]
        assert balancer.daemon.events("server.displaced", server=old.name, by=new.name) != []


def test_first_of_two_nodes_with_the_same_address_and_port_serves_until_it_leaves(tmp_path: Path) -> None:
    """The second one serves afterwards."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        other, first = balancer.add_web(), balancer.add_web()
        balancer.wait_served(other, first)
        with balancer.traffic():
            second = claim(balancer, first)
            balancer.daemon.wait_event("server.displaced", server=second.name, by=first.name)
            assert balancer.running_names() == {other.name, first.name}
            first.agent.leave()
            balancer.until(
                lambda: balancer.running_names() == {other.name, second.name}, "the second server in its place"
            )
        assert addresses(balancer) == [other.address, second.agent.address]


def claim(balancer: Balancer, web: WebNode) -> WebNode:
    """Start an agent at the same address, with another gossip port, that announces the same web server."""
    return balancer.add_web_agent(web.server, f"{web.name}-again", ports=SECOND_PORTS)


def addresses(balancer: Balancer) -> list[str]:
    """Return the addresses of HAProxy's servers, in the order of their last numbers."""
    found = [str(server.address) for server in balancer.running_servers()]
    return sorted(found, key=lambda address: int(address.rpartition(".")[2]))
