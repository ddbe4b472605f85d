"""Servers that HAProxy cannot simply delete."""

import pytest

from testbed.authority import authority
from testbed.balancer import Balancer
from testbed.web_server import WebServer

FILE = """\
defaults
    mode http
    timeout connect 10s
    timeout client 10s
    timeout server 10s
    timeout check 60s
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
    option httpchk GET /wait/3
{% for server in services["nodes"].servers %}
    {{ server.line }} check inter 1s ssl verify none ALPN http/1.1
{% endfor %}
"""


@pytest.mark.parametrize("keyword", ["check-alpn", "alpn"])
def test_member_leaves_during_its_check(tmp_path, keyword):
    """HAProxy 3.0 and 3.2 crash if a server is deleted while its check has a connection with ALPN."""

    def status_of_check():
        header, row, *_ = balancer.haproxy.ask("show stat nodes 4 -1").splitlines()
        return dict(zip(header.split(","), row.split(","), strict=False))["check_status"]

    pem = tmp_path / "server.pem"
    pem.write_bytes(authority().issue("twin.example").bundle)
    with Balancer(tmp_path, {"services": [{"name": "nodes", "min_servers": 0}]}) as balancer:
        balancer.edit_template(FILE.replace("ALPN", keyword))
        balancer.start()
        worker = balancer.known_worker
        web = balancer.add_web_agent(WebServer.start(pem=pem))
        balancer.wait_served(web)
        balancer.until(lambda: status_of_check() == "* L7OK", "a further check to begin")
        balancer.remove(web)
        assert balancer.haproxy.workers() == {worker}


def test_member_with_resolvers_leaves_by_a_reload(tmp_path):
    template = FILE.replace("/wait/3", "/").replace("ssl verify none ALPN http/1.1", "resolvers dns")
    with Balancer(tmp_path, {"services": [{"name": "nodes", "min_servers": 0}]}) as balancer:
        balancer.edit_template(f"{template}resolvers dns\n    nameserver one {balancer.address}:5353\n")
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        assert balancer.daemon.command("reload").returncode == 0  # so that the server is one from the file
        balancer.remove(web)
        assert [each["server"] for each in balancer.daemon.events("runtime.command_rejected")] == [web.name]
