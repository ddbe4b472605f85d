"""An operator's haproxy.cfg with one loop, real agents, and sessions that have a cookie."""

import http.client
import json
import socket
from contextlib import closing

import pytest

from rosterd.proxy.runtime_api.master import version_of
from testbed.balancer import Balancer
from testbed.web_server import WebServer

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
    option idle-close-on-response
frontend www
    bind {{ proxy.http_bind }}
{% include "rosterd:json-log" %}
    default_backend nodes
backend nodes
    cookie S insert indirect nocache
{% for server in services["nodes"].servers %}
    {{ server.line }} check cookie {{ server.node }}
{% endfor %}
"""


@pytest.fixture
def balancer(tmp_path):
    settings = {"services": [{"name": "nodes", "weight": 1}], "proxy": {"syslog_socket": str(tmp_path / "log")}}
    with Balancer(tmp_path, settings) as made:
        made.edit_template(FILE)
        yield made


def servers_of_session(balancer, cookie):
    found = set()
    for _ in range(6):
        with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=20)) as connection:
            connection.request("GET", "/", headers={"Cookie": f"S={cookie}"})
            found.add(connection.getresponse().getheader("x-backend-ip"))
    return found


def test_session_stays_on_its_node_when_agents_and_daemon_restart(balancer):
    balancer.start()
    worker = balancer.running().pid
    one, stock = balancer.add_web(name="web1-a", node="web1"), balancer.add_web(name="web2")
    balancer.wait_served(one, stock)
    assert servers_of_session(balancer, "web2") == {stock.address}
    assert balancer.daemon.status()["services"][0]["routing"]["by_template"]

    one.agent.leave()
    again = balancer.add_web_agent(one.server, "web1-b", {"node": "web1"})
    balancer.until(lambda: balancer.running_names() == {"web1-b", "web2"}, "the new agent's server")
    balancer.wait_served(again, stock)
    balancer.wait_converged()
    assert servers_of_session(balancer, "web1") == {one.address}
    if version_of(balancer.running().version) >= (2, 8):
        assert balancer.running().pid == worker

    # The balancer's new agent lists no member, so only the file knows their nodes.
    worker = balancer.running().pid
    balancer.daemon.end()
    for agent in again.agent, stock.agent, balancer.agent:
        agent.kill()
    balancer.agent.start()
    balancer.daemon.start()
    balancer.wait_ready()
    balancer.wait_converged()
    assert servers_of_session(balancer, "web1") == {one.address}
    assert balancer.running().pid == worker
    assert balancer.daemon.command("plan").returncode == 0


def test_machines_move_from_their_old_lines_without_losing_a_request_or_a_session(balancer, request):
    """The agent of web1 has the name of its old line, and that of web2 has another one."""
    servers = {"web1": WebServer.start(), "web2": WebServer.start()}
    old = {}
    for node, server in servers.items():
        request.addfinalizer(server.kill)
        old[node] = f"    server {node} {server.address}:{server.port} check cookie {node}\n"
    balancer.edit_template(FILE + "".join(old.values()))
    balancer.start()
    with balancer.traffic():
        for node, name in ("web1", "web1"), ("web2", "web2-a"):
            balancer.add_web_agent(servers[node], name, {"node": node})
            balancer.daemon.wait_event("member.joined", member=name)
            balancer.wait_converged()
            worker = balancer.known_worker
            del old[node]
            balancer.edit_template(FILE + "".join(old.values()))
            balancer.wait_other_worker(worker)
            assert servers_of_session(balancer, node) == {servers[node].address}
            balancer.wait_converged()
    assert balancer.running_names() == {"web1", "web2-a"}


def test_added_socket_is_restored_if_it_is_removed(balancer):
    balancer.start()
    mark = balancer.daemon.mark()
    balancer.haproxy.runtime_socket.unlink()
    balancer.daemon.wait_event("proxy.reloaded", mark)
    balancer.wait_ready()
    balancer.wait_served(balancer.add_web())


def test_include_logs_each_request_as_json_and_changes_none(balancer, tmp_path):
    balancer.start()
    web = balancer.add_web()
    balancer.wait_served(web)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
        log.bind(str(tmp_path / "log"))
        log.settimeout(20)
        _, received, _ = balancer.get("shop.example", '/a"b?secret')
        line = next(line for line in (log.recv(12000).decode() for _ in range(50)) if "shop.example" in line)
    expected = {"event": "request.ended", "path": '/a"b', "status": 200, "service": "nodes", "server": web.name}
    assert expected.items() <= json.loads(line[line.index("{") :]).items()
    assert "request-id" not in received.lower()
