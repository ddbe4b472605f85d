"""An edit adds a `bind` whose port another program has."""

import socket
from contextlib import closing

import pytest

from testbed.balancer import Balancer
from testbed.loopback import free_port

TEMPLATE = """\
global
    setenv PLACE %(address)s
defaults
    mode http
    option idle-close-on-response
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend www
    bind {{ proxy.http_bind }}
    http-request return status 200
backend nodes
{%% for server in services["nodes"].servers %%}
    {{ server.line }}
{%% endfor %%}
frontend other
    bind %(address)s:%(other)s
%(more)s
"""
UNTRIED = ".if version_atleast(2.0)\n    bind {}:{}\n.endif"


class Site(Balancer):
    def serve(self):
        self.other_port = free_port(self.address)
        self.add("")
        self.start()

    def add(self, lines):
        self.edit_template(TEMPLATE % {"address": self.address, "other": self.other_port, "more": lines})

    @property
    def error(self):
        return self.daemon.status()["blueprint"]["error"]

    def accepts(self, port):
        with socket.socket() as client:
            return client.connect_ex((self.address, port)) == 0


@pytest.fixture
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b")) as made:
        made.write_settings({"proxy": {"stderr_file": str(made.directory / "haproxy.log")}})
        made.serve()
        yield made


@pytest.fixture
def taken(site):
    with closing(socket.create_server((site.address, 0))) as listener:
        yield listener


def test_bind_with_a_variable_is_tried_before_the_reload(site, taken):
    with site.traffic():
        site.add(f'    bind "${{PLACE}}:{taken.getsockname()[1]}"')
        site.until(lambda: "taken by another program" in site.error, "the rejection")
    worker = site.running().pid
    site.add(f'    bind "${{PLACE}}:{free_port(site.address)}"')
    site.wait_other_worker(worker)


def test_failed_bind_is_repeated_only_once_its_port_is_free(site, taken):
    port = taken.getsockname()[1]
    site.add(UNTRIED.format(site.address, port))
    site.daemon.wait_event("reload.failed")
    site.until(lambda: site.accepts(site.haproxy.port), "the pause to end")
    with site.traffic():
        site.until(lambda: len(site.daemon.events("reload.failed")) >= 4, "further attempts")
        taken.close()
        site.until(lambda: site.accepts(port) and not site.error, "the edit")
        assert site.daemon.command("reload").returncode == 0


def test_frontend_is_resumed_if_the_port_comes_free_during_the_reload(site, taken):
    port = taken.getsockname()[1]
    worker = site.running().pid
    site.add(UNTRIED.format(site.address, port))
    site.until(lambda: not site.accepts(site.haproxy.port), "the pause")
    taken.close()
    site.wait_other_worker(worker)
    assert (site.get()[0], site.accepts(site.other_port)) == (200, True)

    site.haproxy.ask("disable frontend other")
    site.add_web()
    site.until(site.running_names, "a further pass")
    assert not site.accepts(site.other_port)
