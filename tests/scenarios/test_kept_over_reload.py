"""What tools have set on HAProxy's socket, over rosterd's reloads of an operator's own file."""

import pytest

from testbed.balancer import Balancer

HEAD = """\
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    option idle-close-on-response
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
{% for server in services["nodes"].servers %}
    {{ server.line }} check
{% endfor %}
"""


@pytest.fixture
def balancer(tmp_path):
    with Balancer(tmp_path, {"services": [{"name": "nodes"}]}) as made:
        yield made


def test_reload_from_files_always_reloads(balancer):
    balancer.edit_template(HEAD)
    balancer.start()
    worker = balancer.running().pid
    assert balancer.daemon.command("reload", "--from-files", "--if-changed").returncode == 2
    assert balancer.daemon.command("reload", "--from-files").stdout == "HAProxy was reloaded\n"
    assert balancer.known_worker != worker
