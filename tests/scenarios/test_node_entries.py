"""`rosterd drain`, `maint`, `ready` and `weight` for stock agents, with two balancers."""

import sys
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest

from rosterd.cli.cluster import invoking_user
from rosterd.members.table import BALANCER_ROLE
from rosterd_node import state_handler
from testbed.balancer import Balancer, WebNode
from testbed.loopback import RPC_PORT

SOON = "--timeout", "1"


class Pair(NamedTuple):
    one: Balancer
    other: Balancer
    webs: list[WebNode]

    def shown(self, web):
        """Return the state and the weight that both HAProxy have for a node."""
        (found,) = {(s.state.value, s.weight) for s in (each.running_server(web.name) for each in self[:2])}
        return found

    def entries(self):
        return [row for each in self[:2] for row in each.daemon.status()["node_entries"]]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Balancer(tmp_path_factory.mktemp("b")) as one, Balancer(tmp_path_factory.mktemp("b")) as other:
        other.agent.join = (one.agent.gossip,)
        one.start()
        other.start()
        yield Pair(one, other, [one.add_web(name=f"web{number}") for number in (1, 2, 3)])


@pytest.fixture
def pair(running):
    for balancer in running[:2]:
        balancer.wait_served(*running.webs)
    yield running
    running.one.daemon.command("ready", *(web.name for web in running.webs))  # after a failure


def run(balancer, *arguments, code=0):
    done = balancer.daemon.command(*arguments)
    assert done.returncode == code, (arguments, done.stdout, done.stderr)
    return done.stdout + done.stderr


def test_commands_return_when_both_balancers_follow(pair):
    one, other, (web, *_) = pair
    with one.traffic(rate=30), other.traffic(rate=30):
        assert run(one, "drain", "web1", *SOON, "--wait", "30").startswith("web1 drains; seen")
        assert pair.shown(web) == ("ready", 0)
        for text in (run(other, "status"), run(other, "explain", "web1", code=1)):
            assert f"keep state=drain for it, set by {invoking_user()} at 20" in " ".join(text.split())
        run(other, "maint", "web1", *SOON)
        assert pair.shown(web) == ("maint", 0)
        assert "nodes: 0 %" in run(other, "weight", "web1", "50", *SOON)
        run(one, "ready", "web1", "--wait", "30")
        assert pair.shown(web) == ("ready", 50)
        assert "nodes: 11.1 % (weight 25 of 225)" in run(one, "weight", "web1/nodes", "25", *SOON)
        run(other, "weight", "web1/nodes", "--reset")
        assert "nodes: 33.3 %" in run(other, "weight", "web1", "--reset")
        assert pair.shown(web) == ("ready", 100)


def test_change_of_the_nodes_own_tag_ends_its_entry_for_good(pair):
    one, _, (web, *_) = pair
    run(one, "maint", "web1", *SOON)
    web.agent.command("tags", "-set", "state=drain")
    one.until(lambda: not pair.entries(), "the end of the entry")
    run(one, "ready", "web1", *SOON)
    assert pair.shown(web) == ("ready", 100)
    web.agent.command("tags", "-delete", "state")
    one.until(lambda: not pair.entries(), "the end of that entry too")


def test_entry_never_ends_a_manual_state(pair):
    one, other, (web, *_) = pair
    run(one, "maint", "--local", "web1")
    run(other, "drain", "web1", *SOON)
    one.restart_daemon()
    one.wait_converged()
    assert "keeps its manual state maint" in run(one, "ready", "web1")
    assert [each.running_server(web.name).state.value for each in (one, other)] == ["maint", "ready"]

    run(other, "drain", "web1", *SOON)
    run(one, "ready", "--local", "web1")
    one.until(lambda: one.running_server(web.name).weight == 0, "the entry to apply")
    run(one, "ready", "web1")
    assert pair.shown(web) == ("ready", 100)


def test_roll_takes_stock_agents_and_keeps_an_operators_drain(pair):
    one, _, (_, second, third) = pair
    run(one, "drain", "web2", *SOON)
    options = "--settings", str(one.daemon.settings_file), "--after", "web1", "--watch", "0"
    assert "web2: keeps its state drain" in run(one, "roll", *options, "--", "true")
    assert (pair.shown(second), pair.shown(third)) == (("ready", 0), ("ready", 100))
    run(one, "ready", "web2")


def test_node_with_the_handler_sets_its_own_weight(pair):
    one, _, (web, *_) = pair
    ports = 7956, RPC_PORT + 10
    handler = f"query:rosterd-state={sys.executable} {state_handler.__file__} --rpc-addr={web.address}:{ports[1]}"
    node = one.add_web_agent(web.server, "own", {"role": "other"}, ports, event_handlers=[handler])
    one.until(lambda: "own" in run(one, "members"), "the join")
    run(one, "weight", "own", "10", "--timeout", "30")
    assert (one.daemon.member("own")["tags"]["weight"], pair.entries()) == ("10", [])
    run(one, "weight", "own", "--reset", "--timeout", "30")
    assert "weight" not in one.daemon.member("own")["tags"]
    node.agent.command("leave")


def test_ten_drains_at_once_lose_none_and_the_seventeenth_is_refused(pair):
    one, other, _ = pair
    paths = [f"web{1 + number % 2}/service-{number}" for number in range(17)]
    with ThreadPoolExecutor(10) as pool:
        list(pool.map(lambda n: run(pair[n % 2], "drain", "--force", paths[n], "--timeout", "3"), range(10)))
    assert len(pair.entries()) == 2 * 10
    run(one, "drain", "--force", *paths[10:16], *SOON)
    assert "takes 16 states and weights" in run(other, "drain", "--force", paths[16], *SOON, code=10)
    for word in ("maint", "ready"):
        run(one, word, "--service", "nodes")
    targets = [row["target"] for row in one.daemon.status()["node_entries"]]
    assert len(targets) == 16
    run(other, "ready", *targets)
    assert not pair.entries()


def test_entry_outlasts_a_reboot_and_ends_by_command_while_its_node_is_away(pair):
    one, other, _ = pair
    web = one.add_web(name="db-a", node="db")
    other.wait_served(web)
    run(one, "drain", "db", *SOON)
    run(one, "weight", "db", "5", *SOON)
    web.agent.command("leave")
    one.wait_gone("db-a")
    web = one.add_web_agent(web.server, "db-b", {"node": "db"}, (7956, RPC_PORT + 10))
    assert one.until(lambda: one.running_server("db-b"), "its return").weight == 0
    web.agent.command("leave")
    for balancer in (one, other):
        balancer.wait_gone("db-b")
    run(one, "ready", "db")
    assert {row["tag"] for row in pair.entries()} == {"weight"}
    run(one, "forget", "db")
    assert not pair.entries()


def test_stopped_balancer_is_named_and_catches_up_and_a_new_one_asks_first(pair, tmp_path_factory):
    one, other, (web, *_) = pair
    other.daemon.end()
    assert f"{other.agent.name} does not respond" in run(one, "drain", "web1", *SOON, code=10)
    assert "as before" in run(one, "drain", "web1", *SOON, "--skip-balancer", other.agent.name)
    other.daemon.start()
    other.until(lambda: other.running_server(web.name).weight == 0, "the catch-up")

    with Balancer(tmp_path_factory.mktemp("b")) as new:
        new.agent.join = (one.agent.gossip,)
        new.start()
        assert new.until(lambda: new.running_server(web.name), "its server").weight == 0
        assert not new.daemon.events("member.updated"), "it had the node without the entry"
        run(new, "ready", "web1")


def test_drain_of_a_stock_agent_names_the_missing_role_of_the_balancer(tmp_path):
    with Balancer(tmp_path) as site:
        site.start()
        site.wait_served(site.add_web(name="web1"), site.add_web())
        site.agent.set_tags(role="other")
        assert f"role={BALANCER_ROLE}" in run(site, "drain", "web1", *SOON, code=10)
