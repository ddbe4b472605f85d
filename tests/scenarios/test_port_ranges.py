"""A machine with several copies of an application, behind an operator's own loop."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from rosterd.errors import NodeError
from rosterd.model import AdminState
from testbed.balancer import Balancer
from testbed.web_server import WebServer

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
    retries 3
    option redispatch 1
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
    balance roundrobin
    http-response set-header x-server %s
{% for server in services["nodes"].servers %}
    {{ server.line }} check inter 500ms fall 2 rise 1
{% endfor %}
"""
PORTS = ["web1:3001", "web1:3002", "web1:3003"]


@pytest.fixture
def copies():
    with ExitStack() as stack:
        started = []
        for port in (3001, 3002, 3003):
            started.append(WebServer.start(started[0].address if started else None, port))
            stack.callback(started[-1].kill)
        yield started


@pytest.fixture
def balancer(tmp_path):
    with Balancer(tmp_path) as made:
        made.edit_template(FILE)
        made.start()
        yield made


def until_serving(balancer, *names):
    def serving():
        return {balancer.get()[2].get("x-server") for _ in range(12)}

    balancer.until(lambda: serving() == set(names), f"exactly {names} to serve")


def run(balancer, *arguments, code=0):
    done = balancer.daemon.command(*arguments)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_only_machine_gets_and_changes_its_range_without_a_reload(balancer, copies):
    worker, web = balancer.known_worker, balancer.add_web_agent(copies[0], "web1")
    until_serving(balancer, "web1")
    with balancer.traffic(20):
        for count in (2, 1, 3):
            web.agent.set_tags(port_count=str(count))
            until_serving(balancer, *PORTS[:count])
        balancer.restart_daemon()
        balancer.wait_ready()
        until_serving(balancer, *PORTS)
    assert "--force" in run(balancer, "drain", "--local", "web1", code=NodeError.exit_code)
    assert re.findall(r"server (web1\S*)", run(balancer, "render")) == PORTS
    copies[1].kill()
    balancer.until(lambda: balancer.daemon.server(PORTS[1]).get("up") is False, "one port to be down")
    until_serving(balancer, PORTS[0], PORTS[2])
    explained = json.loads(balancer.daemon.command("explain", "web1", "--json").stdout)
    assert explained["gets_traffic"]
    assert "port 3002" in explained["reason"]
    balancer.leave(web)
    balancer.until(lambda: not balancer.running_names(), "all ports to go")
    assert balancer.haproxy.workers() == {worker}


def test_machine_is_taken_out_and_put_back_with_all_of_its_ports(balancer, copies):
    web = balancer.add_web_agent(copies[0], "web1", {"port_count": "2"})
    balancer.add_web(name="web2")
    until_serving(balancer, "web2", *PORTS[:2])
    request = Request(f"http://{balancer.address}:{balancer.haproxy.port}/hold")
    balancer.haproxy.ask(f"disable server nodes/web2; disable server nodes/{PORTS[0]}")
    with ThreadPoolExecutor() as pool:
        held = pool.submit(build_opener(ProxyHandler({})).open, request, timeout=60)
        balancer.until(lambda: f"srv={PORTS[1]}" in balancer.haproxy.ask("show sess"), "a request on the second port")
        run(balancer, "ready", "--local", "web1", "web2")
        balancer.until(lambda: balancer.daemon.server("web2").get("up"), "the other machine to be up")
        assert "1 in progress" in run(balancer, "drain", "--local", "web1", "--wait", "1", code=NodeError.exit_code)
        copies[1].release()
        held.result().close()
    run(balancer, "drain", "--local", "web1", "--wait", "20")

    balancer.leave(web)
    web.agent.wait()
    away = PORTS[:2]
    balancer.until(lambda: all(balancer.running_server(name).state is AdminState.MAINT for name in away), "maintenance")
    balancer.restart_daemon()
    balancer.add_web_agent(copies[0], "web1", {"port_count": "3"})
    balancer.until(lambda: balancer.running_names() == {"web2", *PORTS}, "the return with another port")
    balancer.wait_converged()
    assert {balancer.running_server(name).state for name in PORTS} == {AdminState.DRAIN}
    run(balancer, "ready", "--local", "web1", "--wait", "20")
    until_serving(balancer, "web2", *PORTS)


def test_plan_leaves_a_damped_machine_out(balancer, copies):
    balancer.write_settings({"policy": {"flap_limit": 1, "flap_half_life_s": 3600.0}})
    web = balancer.add_web_agent(copies[0], "web1", {"port_count": "2"})
    balancer.add_web(name="web2")
    until_serving(balancer, "web2", *PORTS[:2])
    for role in ("other", "backend"):
        web.agent.set_tags(role=role)
        balancer.until(lambda role=role: balancer.daemon.member("web1")["tags"]["role"] == role, "the role")
        balancer.until(lambda: balancer.running_names() == {"web2"}, "all ports to be out")
    balancer.until(lambda: balancer.daemon.status()["damped"], "the damping")
    run(balancer, "plan")
    assert "web1" not in balancer.daemon.command("render").stdout
