"""The timeout of the checks in an operator's own file."""

import pytest

from testbed.balancer import Balancer, throughout

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
    timeout check 60s
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
    option httpchk
    http-check send meth GET uri-lf /wait/%[srv_name,field(2,-)]
{% for server in services["nodes"].servers %}
    {{ server.line }} check inter 500ms
{% endfor %}
"""
"""The check of a server takes as many seconds as its name says."""

SLOW_S = 6
"""Longer than the default of `check.overdue_s`."""


@pytest.fixture
def balancer(tmp_path):
    with Balancer(tmp_path) as made:
        made.edit_template(FILE)
        made.start()
        yield made


def test_slow_check_has_the_time_of_the_file_unless_the_settings_call_it_overdue(balancer):
    prompt, slow = balancer.add_web(name="takes-0"), balancer.add_web(name=f"takes-{SLOW_S}")
    balancer.wait_served(prompt, slow)
    throughout(lambda: balancer.running_server(slow.name).up, SLOW_S + 1, "the slow server is up")
    assert balancer.daemon.events("server.down") == []

    balancer.write_settings({"services": [{"name": "nodes", "check": {"overdue_s": 1}}]})
    assert "overdue" in balancer.daemon.wait_event("server.down", server=slow.name)["reason"]
