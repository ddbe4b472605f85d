"""The JSON access log stays JSON with `option logasap`, wherever the operator's file has that line."""

import http.client
import json
import socket
from contextlib import closing

from testbed.balancer import Balancer

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
    option logasap
backend nodes
{% for server in services["nodes"].servers %}
    {{ server.line }} check
{% endfor %}
frontend inherited
    bind {{ proxy.http_bind }}
{% include "rosterd:json-log" %}
    default_backend nodes
frontend late
    bind ADDRESS:8001
{% include "rosterd:json-log" %}
    no option logasap
    default_backend nodes
defaults
    timeout client 5s
frontend below
    bind ADDRESS:8002
{% include "rosterd:json-tcp-log" %}
    option logasap
    default_backend nodes
"""


def test_fields_with_a_plus_are_strings_and_other_frontends_keep_their_numbers(tmp_path):
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log,
        Balancer(tmp_path, {"proxy": {"syslog_socket": str(tmp_path / "log")}}) as balancer,
    ):
        balancer.edit_template(FILE.replace("ADDRESS", balancer.address))
        balancer.start()
        balancer.wait_served(balancer.add_web())
        log.bind(str(tmp_path / "log"))
        log.settimeout(30)
        for port, kind in (balancer.haproxy.port, str), (8001, int), (8002, str):
            with closing(http.client.HTTPConnection(balancer.address, port, timeout=30)) as connection:
                connection.request("GET", "/")
                assert connection.getresponse().status == 200
            datagram = log.recv(65536)
            line = json.loads(datagram[datagram.index(b"{") :])
            assert (type(line["bytes"]), type(line["duration_ms"])) == (kind, kind)
