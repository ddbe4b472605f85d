"""Neither `explain` nor the status says that a check passes which a server does not have."""

import json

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
backend other
    server dead 127.0.0.1:1 check inter 100ms
    server fixed 127.0.0.1:1
backend nodes
{% for server in services["nodes"].servers %}
    {{ server.line }} {{ "track other/dead" if server.name == "follower" }}
{% endfor %}
"""


def test_server_without_a_check_is_said_to_have_none(tmp_path):
    with Balancer(tmp_path) as balancer:
        daemon = balancer.daemon
        balancer.edit_template(FILE)
        balancer.start()
        balancer.wait_served(balancer.add_web(name="plain"))
        assert "has no `check`" in daemon.command("explain", "plain").stdout
        assert json.loads(daemon.command("explain", "fixed", "--json").stdout)["gets_traffic"]

        balancer.add_web(name="follower")
        balancer.until(lambda: "it tracks other/dead" in str(daemon.status()["problems"]), "the cause")
        assert "it tracks other/dead" in daemon.command("explain", "follower").stdout
