"""A server of the operator's file has a host name, and that name stops resolving."""

import re

import pytest

from testbed.balancer import PROGRAM, Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.web_server import WebServer
from tests.support.name_server import NameServer

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
frontend www
    bind {{ proxy.http_bind }}
    use_backend old if { path /old }
    default_backend nodes
backend nodes
{% for server in services["nodes"].servers %}
    {{ server.line }} check
{% endfor %}
backend old
    server old1 old1.corp.test:PORT check """


@pytest.fixture
def old():
    server = WebServer.start()
    yield server
    server.kill()


def test_advised_lines_keep_the_file_written_and_the_sites_up(tmp_path, old):
    template = FILE.replace("PORT", str(old.port))
    with NameServer(tmp_path) as dns, Balancer(tmp_path) as balancer:
        dns.addresses["old1.corp.test"] = old.address
        balancer.daemon.program = (*dns.prefix, *PROGRAM)
        port = balancer.haproxy.port
        balancer.haproxy = HAProxyProcess(tmp_path, prefix=dns.prefix)
        balancer.haproxy.address, balancer.haproxy.port = balancer.address, port
        balancer.edit_template(f"{template}\n")
        balancer.start()
        warned = balancer.daemon.command("check")
        assert warned.returncode == 0
        options, section, line = re.findall(r"`(.*?)`", warned.stderr)

        dns.addresses.clear()
        first = balancer.add_web()
        assert options in balancer.daemon.wait_event("reload.failed")["error"]

        balancer.edit_template(f"{template}{options}\n{section}\n    {line}\n")
        balancer.wait_served(first)
        second = balancer.add_web()
        balancer.wait_served(first, second)
        assert balancer.daemon.command("check").stderr == ""
        assert balancer.get(path="/old")[0] == 200

        balancer.kill_haproxy()
        balancer.start_haproxy()
        balancer.wait_served(first, second)
        dns.addresses["old1.corp.test"] = old.address
        balancer.until(lambda: balancer.get(path="/old")[0] == 200, "the name to be followed")
