"""`rosterd check` names another program on a port of the file, and never the balancer's own HAProxy."""

import os
import socket
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

from testbed.balancer import Balancer
from testbed.haproxy_process import HAProxyProcess, version_under_test

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a PID namespace")

FILE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 5s
    option idle-close-on-response
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
{% for server in services["nodes"].servers %}
    {{ server.line }} check
{% endfor %}
"""
SHARES = "takes a share"


@pytest.fixture
def balancer(tmp_path):
    # With a user, HAProxy is expected to start as root, as it does here.
    with Balancer(tmp_path, {"proxy": {"user": "root"}}) as made:
        made.edit_template(FILE)
        yield made


@contextmanager
def old_haproxy(balancer, *of_global):
    (balancer.directory / "old").mkdir()
    old = HAProxyProcess(balancer.directory / "old")
    old.address, old.port = balancer.address, balancer.haproxy.port
    old.config.write_text(old.text("old").replace("global\n", "\n".join(("global", *of_global, ""))))
    try:
        old.start()
        yield old
    finally:
        old.stop()


def check_in_one_off_container(balancer):
    """It has the balancer's network and state, but sees neither its processes nor its master socket."""
    command = ["unshare", "--pid", "--fork", "--mount-proc", sys.executable, "-m", "rosterd", "check", "--strict"]
    environ = os.environ | {
        "ROSTERD_SETTINGS": str(balancer.daemon.settings_file),
        "ROSTERD_PROXY__MASTER_SOCKET": "/nonexistent/master.sock",
    }
    return subprocess.run(command, env=environ, capture_output=True, text=True, timeout=90, check=False)


def test_old_haproxy_is_named_before_and_after_the_start(balancer):
    with old_haproxy(balancer) as old:
        before = balancer.daemon.command("check", "--strict")
        balancer.start()
        for checked in before, balancer.daemon.command("check", "--strict"):
            assert (checked.returncode, SHARES in checked.stderr) == (0, True), checked.stderr
            assert any(f"(pid {pid})" in checked.stderr for pid in (old.pid, *old.workers())), checked.stderr
        if version_under_test() < (3, 3):  # later versions choose their number of sockets themselves
            assert SHARES in check_in_one_off_container(balancer).stderr


def test_own_workers_are_no_other_listeners(balancer):
    balancer.start()
    with closing(socket.create_connection((balancer.address, balancer.haproxy.port))):
        worker = balancer.known_worker
        balancer.edit_template(f"{FILE}    balance leastconn\n")
        balancer.wait_other_worker(worker)
        assert len(balancer.haproxy.workers()) == 2
        for checked in balancer.daemon.command("check", "--strict"), check_in_one_off_container(balancer):
            assert (checked.returncode, "port" in checked.stderr) == (0, False), checked.stderr


def test_listener_that_does_not_share_prevents_the_start(balancer):
    """The state directory has a configuration with that port, but no balancer runs from it."""
    balancer.start()
    balancer.daemon.end()
    balancer.haproxy.stop()
    with old_haproxy(balancer, "noreuseport"):
        checked = check_in_one_off_container(balancer)
    assert (checked.returncode, f"has port {balancer.haproxy.port}" in checked.stderr) == (6, True), checked.stderr
