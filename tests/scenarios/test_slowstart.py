"""A balancer with HAProxy's own `slowstart` restarts as its container does."""

import csv

from rosterd_node.container import disable_stored_servers
from testbed.balancer import Balancer

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
    option httpchk GET /check
    default-server slowstart 1h
{% for server in services["nodes"].servers %}
    {{ server.line }} check maxconn 20
{% endfor %}
"""


def weights(balancer):
    """Return the effective weight of each server that is up."""
    rows = csv.DictReader(balancer.haproxy.ask("show stat -1 4 -1").splitlines())
    return {row["svname"]: int(row["weight"]) for row in rows if row["status"].startswith("UP")}


def test_servers_that_served_before_return_at_full_capacity_and_a_new_one_ramps_up(tmp_path):
    with Balancer(tmp_path, {"services": [{"name": "nodes", "match": {"role": "backend"}, "weight": 100}]}) as balancer:
        balancer.edit_template(FILE)
        balancer.start()
        first, second, failing = webs = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*webs)

        assert balancer.daemon.end() == 0
        balancer.haproxy.stop()
        balancer.agent.leave()
        failing.server.break_checks()
        new = balancer.add_web(join=first.agent.gossip)
        balancer.until(lambda: new.name in first.agent.command("members"), "the new machine to join")
        disable_stored_servers(tmp_path)
        balancer.haproxy.start()
        balancer.agent.start()
        balancer.daemon.start()
        balancer.wait_ready()
        assert balancer.get()[0] == 503

        mark = balancer.daemon.mark()
        balancer.agent.join_now(first.agent.gossip)
        balancer.daemon.wait_event("proxy.reloaded", mark)
        balancer.until(lambda: len(weights(balancer)) == 3, "the servers that pass their check")
        found = weights(balancer)
        assert (found[first.name], found[second.name]) == (100, 100)
        assert found[new.name] < 10

        failing.server.mend_checks()
        assert balancer.until(lambda: weights(balancer).get(failing.name, -1) + 1, "the last server") < 10
        balancer.wait_converged()
        assert len(balancer.daemon.events("proxy.reloaded", mark)) == 1
