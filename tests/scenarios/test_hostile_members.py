"""Hostile members: their messages cost the balancer and the other members little.

The agent is a fake one (`testbed/serf_fake.py`), so that there can be more members, which change faster, than
with real agents on one machine; HAProxy, the daemon and the web servers are real.
"""

import time
from dataclasses import replace
from pathlib import Path

from rosterd.telemetry.events import MAX_MEMBER_EVENTS
from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.serf_fake import FakeMember
from tests.support.fake_cluster import balancer_of, cluster, member, web_servers

TOGGLES = 200
TOGGLE_EVERY_S = 0.02

CALM_WITHIN_S = 60.0

MAX_CHANGES = 60
"""The limit of HAProxy's changes by one member; without damping there would be several for each toggle."""


def test_member_that_toggles_a_tag_is_damped(tmp_path: Path) -> None:
    """The numbers of HAProxy's changes and of log lines are limited. The member serves again when it has stopped."""
    limits = {"policy": {"flap_limit": 3, "flap_half_life_s": 1.5}}  # low, since a slow daemon sees few toggles
    with cluster() as fake, web_servers(2) as (steady, toggler), balancer_of(fake, tmp_path, limits) as balancer:
        fake.do(fake.agent.put, member("steady", steady))
        fake.do(fake.agent.put, member("toggler", toggler))
        balancer.until(lambda: len(balancer.answering()) == 2, "answers of both")
        balancer.wait_converged()
        mark = balancer.daemon.mark()
        there = member("toggler", toggler).tags
        with balancer.traffic():
            for number in range(TOGGLES):
                fake.do(fake.agent.set_tags, "toggler", there if number % 2 else {**there, "role": "other"})
                time.sleep(TOGGLE_EVERY_S)
            balancer.daemon.wait_event("server.damped", mark, server="toggler")
            changes = balancer.daemon.events("servers.changed", mark)
            balancer.until(
                lambda: len(balancer.answering()) == 2, "the member to serve after its last toggle", CALM_WITHIN_S
            )
        assert len(changes) <= MAX_CHANGES
        lines = balancer.daemon.log.splitlines()[mark:]
        assert sum('"member":"toggler"' in line.replace(": ", ":") for line in lines) <= 2 * MAX_MEMBER_EVENTS


CROWD = 20
MAX_SERVERS = 5


def test_many_members_without_a_server_take_only_free_places_of_a_service(tmp_path: Path) -> None:
    """A serving server keeps its place, also under a new name; new servers are admitted when the crowd has failed."""
    services = {"services": [{"name": "nodes", "max_servers": MAX_SERVERS}]}
    with cluster() as fake, web_servers(2) as (first, late), balancer_of(fake, tmp_path, services) as balancer:
        fake.do(fake.agent.put, member("first", first))
        balancer.until(lambda: balancer.answering() == {first.address}, "answers of the first")
        crowd = [FakeMember(f"evil-{number}", free_address(), tags={"role": "backend"}) for number in range(CROWD)]
        with balancer.traffic():
            for each in crowd:
                fake.do(fake.agent.put, each)
            filled = balancer.daemon.wait_event("service.filled")
            assert (filled["service"], filled["max_servers"]) == ("nodes", MAX_SERVERS)
            left_out = CROWD + 1 - MAX_SERVERS
            balancer.until(lambda: [row["left_out"] for row in balancer.daemon.status()["full"]] == [left_out], "all")
            balancer.until(lambda: len(balancer.running_names()) == MAX_SERVERS, "as many servers as there may be")
            balancer.until(lambda: has_crowd_failed(balancer), "the checks of the crowd to have failed")
            fake.do(fake.agent.put, replace(member("first", first), status="left"))
            fake.do(fake.agent.put, member("again", first))
            balancer.until(lambda: "again" in balancer.running_names(), "the server to be back under another name")
            balancer.until(lambda: balancer.answering() == {first.address}, "its answers")
            for each in crowd:
                fake.do(fake.agent.put, replace(each, status="failed"))
            fake.do(fake.agent.put, member("late", late))
            balancer.until(lambda: balancer.answering() == {first.address, late.address}, "answers of the newcomer")
            balancer.until(lambda: balancer.running_names() == {"again", "late"}, "the crowd to be gone")
        balancer.daemon.wait_event("service.has_room")
        assert balancer.daemon.events("guard.engaged") == []


def has_crowd_failed(balancer: Balancer) -> bool:
    """True if the daemon reports the first server as up, and all others as down."""
    servers = balancer.daemon.status()["services"][0]["servers"]
    return len(servers) == MAX_SERVERS and all(row["up"] is (row["name"] == "first") for row in servers)
