"""A saved edit whose checks would take all servers down is never loaded."""

import signal
import socket
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from testbed.balancer import Balancer, replace
from testbed.loopback import free_address
from testbed.web_server import WebServer
from tests.support.certificate import Certificate
from tests.support.name_server import NameServer

TEMPLATE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    timeout check 30s
frontend www
    bind {{ proxy.http_bind }}
    http-request deny if { path -f %(denied)s }
    use_backend fixed if { path /fixed }
    default_backend nodes
backend fixed
%(fixed)s
backend nodes
    option httpchk GET /check
    http-check expect status %(status)s
{%% for server in services["nodes"].servers %%}
    {{ server.line }} check inter 200ms fall 1 rise 1
{%% endfor %%}
"""


class Site(Balancer):
    def __init__(self, directory):
        super().__init__(directory)
        self.denied = directory / "denied.lst"
        self.denied.write_text("/secret\n")

    def set_template(self, status=200, fixed=""):
        self.edit_template(TEMPLATE % {"status": status, "fixed": fixed, "denied": self.denied})

    def serve(self, **template):
        self.set_template(**template)
        self.start()
        web = self.add_web()
        self.wait_served(web)
        return web

    @property
    def error(self):
        return self.daemon.status()["blueprint"]["error"]

    def wait_rejected(self, *words):
        self.until(lambda: self.error and all(word in self.error for word in words), f"a rejection with {words}")

    @contextmanager
    def without_reload(self):
        worker = self.running().pid
        yield
        assert self.running().pid == worker

    @contextmanager
    def with_reload(self):
        worker = self.running().pid
        yield
        self.wait_other_worker(worker)
        self.until(lambda: not self.error, "the rejection to end")

    def reboot(self):
        self.daemon.end()
        self.kill_haproxy()
        self.daemon.start()
        self.start_haproxy()


@pytest.fixture
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b")) as made:
        yield made


def children_of(pid):
    return [
        int(each) for task in Path(f"/proc/{pid}/task").iterdir() for each in (task / "children").read_text().split()
    ]


def test_wrong_check_fails_no_request_while_joins_and_lists_go_on(site):
    first = site.serve()
    with site.without_reload(), site.traffic():
        site.set_template(status=204)
        site.wait_rejected("nodes", "200")
        assert site.daemon.command("status", "--check").returncode == 1
        site.wait_served(first, site.add_web())
        replace(site.denied, "/new\n")
        site.until(lambda: site.get(path="/new")[0] == 403, "the list")
    with site.with_reload():
        site.set_template(status="200,204")


def test_held_edit_goes_in_once_a_server_passes(site):
    web = site.serve()
    with site.with_reload():
        site.set_template(status=503)
        site.wait_rejected("nodes")
        web.server.break_checks()
    site.wait_served(web)


def test_edit_goes_in_if_the_old_check_fails_too(site):
    site.serve().server.break_checks()
    with site.with_reload():
        site.set_template(status=204)
    assert not site.daemon.events("config.candidate_rejected")


@pytest.mark.parametrize("kind", ["moved server", "variable", "large buffer", "own frontend"])
def test_edit_that_passes_only_in_the_running_haproxy_is_not_held(site, monkeypatch, kind):
    edits = {
        "moved server": "    http-check expect status 503",
        "variable": '    http-check expect status "${WANTED-204}"',
        "large buffer": f"    http-check send hdr x-long {'x' * 20000}\nglobal\n    tune.bufsize 65536",
        "own frontend": (
            f"    http-check connect addr {site.address} port 18099\n"
            f"frontend health\n    bind {site.address}:18099\n    http-request return status 200"
        ),
    }
    with closing_server(WebServer.start()) as app, closing_server(WebServer.start(port=app.port)) as successor:
        fixed = f"    option httpchk GET /check\n    server app {app.address}:{app.port} check\n%s"
        site.set_template(fixed=fixed % "")
        site.agent.start()
        site.daemon.start()
        monkeypatch.setenv("WANTED", "200")
        site.start_haproxy()
        if kind == "moved server":
            successor.break_checks()
            site.haproxy.ask(f"set server fixed/app addr {successor.address}")
            site.wait_served(site.add_web())  # the daemon has looked since
        with site.with_reload():
            site.set_template(fixed=fixed % edits[kind])
        assert not site.daemon.events("config.candidate_rejected")


def test_job_that_keeps_editing_a_rule_prolongs_no_trial(site):
    address = free_address()
    with closing(socket.create_server((address, 0))) as silent:
        fixed = (
            f"    option httpchk GET %s\n    server app {address}:{silent.getsockname()[1]} check\n    timeout queue %d"
        )
        site.serve(fixed=fixed % ("/a", 1000))
        worker = site.running().pid
        for number in range(1001, 1031):
            site.set_template(fixed=fixed % ("/b", number))
            time.sleep(2)
            if site.running().pid != worker:
                return
        pytest.fail("no edit went in")


def test_allow_down_lets_a_held_edit_in_for_good(site):
    site.serve()
    site.set_template(status=204)
    site.wait_rejected("--allow-down nodes")
    assert site.daemon.command("reload", "--allow-down", "fixed").returncode == 1
    assert site.daemon.command("reload", "--allow-down", "nodes").returncode == 0
    site.reboot()
    assert ("status 204" in site.haproxy.config.read_text(), site.error) == (True, "")
    assert not list(site.directory.glob("allow-down*"))


@pytest.mark.stored_data
@pytest.mark.parametrize("edited", ["template", "settings"])
def test_restart_lets_no_held_edit_in_even_while_the_application_is_down(tmp_path_factory, edited):
    with Site(tmp_path_factory.mktemp("b")) as site:
        if edited == "template":
            web = site.serve()
            site.set_template(status=204)
        else:
            site.template.write_text('{% extends "rosterd:shipped" %}\n')
            site.start()
            site.wait_served(web := site.add_web())
            site.write_settings({"services": [{"name": "nodes", "check": {"status": "204"}}]})
        site.wait_rejected("nodes")
        site.restart_daemon()
        site.wait_rejected("nodes")
        web.server.kill()
        site.reboot()
        site.wait_rejected("nodes")
        with closing_server(WebServer.start(web.server.address, web.server.port)):
            site.wait_served(web)
        assert "204" not in site.haproxy.config.read_text().split()


@contextmanager
def closing_server(server):
    try:
        yield server
    finally:
        server.kill()


def test_wrong_ca_file_is_held_behind_resolvers(site):
    address = free_address()
    certificate = Certificate.make(site.directory, "app.test", address)
    other = Certificate.make(site.directory, "other.test", address)
    (pem := site.directory / "app.pem").write_text(certificate.bundle)
    with NameServer(site.directory) as names, closing_server(WebServer.start(address, pem=pem)) as app:
        names.addresses["app.test"] = address
        name_server = (site.directory / "resolv.conf").read_text().split()[1]
        fixed = (
            f"    server app app.test:{app.port} check resolvers dns resolve-prefer ipv4 init-addr none"
            " ssl sni str(app.test) ca-file %s\n"
            f"resolvers dns\n    nameserver one {name_server}:53"
        )
        site.serve(fixed=fixed % certificate.certificate)
        site.until(lambda: site.get(path="/fixed")[0] == 200, "the fixed server")
        with site.without_reload():
            site.set_template(fixed=fixed % other.certificate)
            site.wait_rejected("fixed")
        with site.with_reload():
            site.set_template(fixed=fixed % f"{certificate.certificate} inter 1s")


def test_scratch_haproxy_ends_by_itself_and_lists_wait_for_its_verdict(site):
    address = free_address()
    with closing(socket.create_server((address, 0))) as silent:
        fixed = (
            f"    option httpchk GET %s\n    timeout check 1m\n    server app {address}:{silent.getsockname()[1]} check"
        )
        site.serve(fixed=fixed % "/a")
        others = set(children_of(site.daemon.pid))
        site.set_template(fixed=fixed % "/b")
        replace(site.denied, "/new\n")

        def scratch():
            started = (Path(f"/proc/{each}") for each in set(children_of(site.daemon.pid)) - others)
            return next((each for each in started if (each / "comm").read_text() == "timeout\n"), None)

        process = site.until(scratch, "the scratch HAProxy")
        joined = site.add_web()
        site.until(lambda: joined.name in site.running_names(), "the join")
        with pytest.raises(TimeoutError):
            site.until(lambda: site.get(path="/new")[0] == 403, "the list", within=2.5)
        site.daemon.end(signal.SIGKILL)
        site.until(lambda: not (process / "exe").exists(), "its end")
