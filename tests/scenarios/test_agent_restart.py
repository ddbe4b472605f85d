"""A balancer's agent has no seeds, and stock agents have joined it. tests/e2e/test_own_config.py has the container."""

import pytest

from testbed.loopback import GOSSIP_PORT, free_address
from testbed.polling import until
from testbed.serf_agent import SerfAgent
from tests.support.balancer_agent import balancer_agent, members_of
from tests.support.node_machine import KEY


def stock_agent(folder, key):
    """It suspects a silent member for long, and never dials a failed one, so neither load nor chance decides a test."""
    settings = {"profile": "wan", "reconnect_interval": "1h"}
    return SerfAgent(free_address(), folder / "web", name="web", encrypt_key=key, settings=settings)


def join(web, address):
    """The balancer's agent responds to a join before it takes the member, which a stop may overtake."""
    web.join_now(f"{address}:{GOSSIP_PORT}")
    until(lambda: "web" in members_of(address), "the stock agent")


@pytest.mark.parametrize("key", [KEY, None], ids=["key", "no-key"])
def test_stock_agent_is_back_after_a_restart(tmp_path, key):
    address = free_address()
    with stock_agent(tmp_path, key) as web:
        with balancer_agent(tmp_path, address, key):
            join(web, address)
        with balancer_agent(tmp_path, address, key):
            until(lambda: f"joining: [{web.gossip}]" in (tmp_path / "log").read_text(), "the join")
            until(lambda: "web" in members_of(address), "the stock agent")


def test_member_that_was_away_during_two_starts_is_joined_later(tmp_path):
    address, web = free_address(), stock_agent(tmp_path, KEY)
    with web, balancer_agent(tmp_path, address, KEY):
        join(web, address)
    with balancer_agent(tmp_path, address, KEY):
        pass
    with balancer_agent(tmp_path, address, KEY), web:
        until(lambda: "web" in members_of(address), "the stock agent", 60)


@pytest.mark.parametrize("snapshot", ["missing/snapshot", "folder"])
def test_agent_starts_with_a_snapshot_that_cannot_be_written(tmp_path, snapshot):
    (tmp_path / "folder").mkdir()
    with balancer_agent(tmp_path, free_address(), KEY, snapshot):
        assert "SERF_SNAPSHOT_FILE" in (tmp_path / "log").read_text()
