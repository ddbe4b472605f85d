"""Templates that use tags of members, and the members that are balancers."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.balancer import Balancer
from testbed.web_server import WebServer
from tests.support.rendering import extending, recipes


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A balancer that is not started yet."""
    with Balancer(tmp_path) as made:
        yield made


def line_of(balancer: Balancer, name: str) -> str:
    """Return the server line of a member; empty if there is none."""
    text = balancer.haproxy.config.read_text(encoding="utf-8")
    return next((line for line in text.splitlines() if f" server {name} " in line), "")


def peers_in(balancer: Balancer) -> list[str]:
    """Return the lines of the section `peers` that name a balancer."""
    text = balancer.haproxy.config.read_text(encoding="utf-8")
    return [line for line in text.splitlines() if line.startswith("    peer ")]


def test_template_makes_servers_of_another_zone_backups_by_their_tag(balancer: Balancer) -> None:
    """The template is that of the guide. A member with an invalid value of the tag is quarantined."""
    balancer.start()
    near, far = balancer.add_web(zone="eu-1"), balancer.add_web(zone="us-1")
    balancer.wait_served(near, far)
    balancer.settings["services"] = [{"name": "nodes", "tags": {"zone": "[a-z0-9-]{1,16}"}}]
    balancer.write_settings()
    balancer.edit_template(recipes()["tags-of-members"])
    balancer.until(lambda: balancer.answering() == {near.address}, "requests to stay in the zone")
    balancer.wait_converged()
    assert not line_of(balancer, near.name).endswith(" backup")
    assert line_of(balancer, far.name).endswith(" backup")

    with balancer.traffic():
        far.agent.set_tags(zone="eu-1")
        balancer.until(lambda: balancer.answering() == {near.address, far.address}, "requests to both servers")
        far.agent.set_tags(zone="eu 1 backup")
        event = balancer.daemon.wait_event("member.quarantined", member=far.name)
        assert "tag zone 'eu 1 backup'" in event["detail"]
        assert "services.tags of nodes" in event["detail"]
        assert balancer.answering() == {near.address, far.address}
    far.agent.set_tags("zone")
    balancer.until(lambda: balancer.answering() == {near.address}, "a member without a zone to be a backup")


def test_peers_section_follows_the_balancers(balancer: Balancer) -> None:
    """It has this balancer and each other one, from its join until it is forgotten."""
    balancer.edit_template(recipes()["tables-that-balancers-share"])
    balancer.start()
    web = balancer.add_web()
    balancer.wait_served(web)
    own = f"    peer {balancer.agent.name} {balancer.address}:10000"
    balancer.until(lambda: peers_in(balancer) == [own], "this balancer alone")
    with balancer.traffic():
        other = balancer.add_agent(b"lb-2", {b"role": b"balancer"})
        balancer.until(
            lambda: peers_in(balancer) == [own, f"    peer lb-2 {other.address}:10000"], "the other balancer"
        )
        balancer.until(lambda: "lb-2" in balancer.haproxy.ask("show peers"), "the peer in HAProxy")
        other.interrupt()
        balancer.until(lambda: balancer.daemon.status()["kept_balancers"], "the leave")
        assert balancer.daemon.command("forget", "lb-2").returncode == 0
        balancer.until(lambda: peers_in(balancer) == [own], "the removal of the other balancer")
        balancer.wait_converged()
    assert "lb-2" not in balancer.haproxy.ask("show peers")


def test_server_that_joins_has_the_line_of_the_template_and_not_that_of_its_neighbours(tmp_path):
    with Balancer(tmp_path) as balancer:
        balancer.edit_template(extending(server_options="{{ 'backup' if server.name.endswith('standby') }}"))
        balancer.start()
        first = balancer.add_web(name="db-0")
        balancer.wait_served(first)
        worker, active = balancer.known_worker, {first.address}
        for name in ("db-1", "db-2", "db-3", "db-4-standby"):
            node = balancer.add_web_agent(WebServer.start(port=first.server.port), name)
            balancer.until(lambda name=name: (found := balancer.running_server(name)) and found.serves, name)
            active |= set() if name.endswith("standby") else {node.address}
            assert balancer.answering() <= active
        assert (balancer.answering(), balancer.known_worker) == (active, worker)
