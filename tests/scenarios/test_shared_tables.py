"""The manual's recipes for tables that two balancers share, over restarts of each part."""

import http.client
import itertools
import re
from contextlib import closing, contextmanager

from testbed.balancer import Balancer, throughout
from tests.support.rendering import recipes

CLIENTS = [f"127.0.77.{number}" for number in range(1, 31)]
BANNED = "127.0.77.99"
SUFFIXES = itertools.count()


def both_recipes():
    """Return the recipe for bans, with the sticky backend of the recipe for shared tables."""
    sticky = re.search(r"(?s)\{% block backend %\}.*?\{% endblock %\}", recipes()["tables-that-balancers-share"])
    return recipes()["bans-on-all-balancers"] + sticky[0]


def start_agent(balancer, node):
    """As a container's entry point does: the Serf name has a new suffix at each start."""
    balancer.agent.name = f"{node}-{next(SUFFIXES):04x}"
    balancer.agent.tags = {"role": "balancer", "node": node}
    balancer.agent.start()


def start(balancer, node):
    start_agent(balancer, node)
    balancer.daemon.start()
    balancer.start_haproxy()


def stop(balancer):
    balancer.agent.leave()
    balancer.daemon.end()
    balancer.haproxy.stop()


def wait_in_sync(balancer, other):
    def is_in_sync():
        shown = balancer.haproxy.ask("show peers")
        flags = int(shown.partition(" flags=")[2].split()[0], 16)
        return flags & 3 == 3 and any(f"id={other}(" in line and "=ESTA" in line for line in shown.splitlines())

    balancer.until(is_in_sync, "the peers")
    balancer.wait_converged()


def wait_for_servers(balancer):
    balancer.until(lambda: sum(server.up for server in balancer.running_servers()) == 3, "the servers")


@contextmanager
def two_balancers(tmp_path, template):
    for name in ("lb1", "lb2"):
        (tmp_path / name).mkdir()
    with Balancer(tmp_path / "lb1") as lb1, Balancer(tmp_path / "lb2") as lb2:
        lb2.agent.join = (lb1.agent.gossip,)
        for each in (lb1, lb2):
            each.edit_template(template)
        start_agent(lb1, "lb1")
        for _ in range(3):
            lb1.add_web()
        start_agent(lb2, "lb2")
        for each in (lb1, lb2):
            each.until(lambda each=each: each.agent.command("members").count("alive") == 5, "all members")
            each.daemon.start()
            each.start_haproxy()
        wait_in_sync(lb1, "lb2")
        wait_in_sync(lb2, "lb1")
        for each in (lb1, lb2):
            wait_for_servers(each)
        yield lb1, lb2


def answer(balancer, client):
    """Return the address of the client's server, or the status of a refusal."""
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, 10, (client, 0))
    with closing(connection):
        connection.request("GET", "/")
        response = connection.getresponse()
        return response.headers["x-backend-ip"] if response.status == 200 else response.status


def moved(balancer, before):
    """Ask server by server, so that round robin cannot give the same answers by chance."""
    return sum(answer(balancer, client) != before[client] for client in sorted(before, key=before.get))


def kept(balancer):
    return [each["name"] for each in balancer.daemon.status().get("kept_balancers") or ()]


def test_restart_of_a_balancer_keeps_sticky_clients_and_bans_and_reloads_no_other(tmp_path):
    with two_balancers(tmp_path, both_recipes()) as (lb1, lb2):
        before = {client: answer(lb1, client) for client in CLIENTS}
        assert len(set(before.values())) == 3
        assert lb2.haproxy.ask(f"set table bans key ::ffff:{BANNED} data.gpt0 1").strip() == ""
        lb1.until(lambda: answer(lb1, BANNED) == 403, "the ban on the other balancer")
        mark = lb1.daemon.mark()

        stop(lb2)
        lb1.wait_converged()
        start(lb2, "lb2")
        wait_for_servers(lb2)
        moved_at_once = moved(lb2, before)
        wait_in_sync(lb2, "lb1")
        reloads = len(lb1.daemon.events("proxy.reloaded", mark))
        assert (moved_at_once, moved(lb1, before), reloads) == (0, 0, 0)
        assert (answer(lb2, BANNED), kept(lb1)) == (403, [])

        assert BANNED in lb1.haproxy.ask("show table bans data.gpt0 gt 0")
        lb1.haproxy.ask(f"set table bans key ::ffff:{BANNED} data.gpt0 0")
        lb2.until(lambda: answer(lb2, BANNED) != 403, "the pardon on the other balancer")


def test_absent_balancer_outlasts_restarts_of_daemon_and_agent_until_it_is_forgotten(tmp_path):
    with Balancer(tmp_path) as lb1:
        lb1.edit_template(recipes()["tables-that-balancers-share"])
        start_agent(lb1, "lb1")
        lb2 = lb1.add_agent(b"lb2-0a", {b"role": b"balancer", b"node": b"lb2"})
        web = lb1.add_web()
        lb1.daemon.start()
        lb1.start_haproxy()
        lb1.until(lambda: "id=lb2(" in lb1.haproxy.ask("show peers"), "the peer")
        lb1.wait_served(web)
        worker = lb1.known_worker

        lb2.interrupt()
        lb1.until(lambda: kept(lb1) == ["lb2"], "the kept balancer")
        listed = lb1.daemon.command("balancers")
        assert (listed.returncode, "rosterd forget lb2" in listed.stdout) == (0, True), listed.stdout
        assert f"peer lb2 {lb2.address}:10000" in lb1.daemon.command("render").stdout
        assert lb1.daemon.command("plan").returncode == 0

        lb1.agent.leave()
        lb1.restart_daemon()
        lb1.until(lambda: lb1.daemon.status()["generations"]["desired"], "a decision without the agent")
        lb1.wait_converged()
        lb1.agent.join = (web.agent.gossip,)
        start_agent(lb1, "lb1")
        lb1.wait_ready()
        throughout(lambda: lb1.known_worker == worker, 1.0, "the same worker")
        assert kept(lb1) == ["lb2"]

        assert lb1.daemon.command("forget", "lb2").returncode == 0
        lb1.until(lambda: "id=lb2(" not in lb1.haproxy.ask("show peers"), "the end of the peer")
        lb1.restart_daemon()
        lb1.wait_ready()
        assert kept(lb1) == []
