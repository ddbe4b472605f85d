"""Lists that change together, lists that need a reload too, and run-time entries in each kind of new worker."""

import http.client
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from testbed.balancer import Balancer, replace
from tests.support.certificate import Certificate

TEMPLATE = """\
global
    hard-stop-after 30s
%(in_global)s
defaults
    mode http
    timeout connect 5s
    timeout client 5m
    timeout server 5s
frontend www
    bind {{ proxy.http_bind }}
%(rules)s
    http-request deny if { hdr_ip(x-client) -f %(denied)s }
    use_backend %%[path,map_str(%(routes)s)]
    default_backend nodes
backend %(backend)s
    http-request return status 201
backend nodes
{%% for server in services["nodes"].servers %%}
    {{ server.line }}
{%% endfor %%}
"""
LASTING, BANNED, OTHER = "192.0.2.1", "198.51.100.1", "198.51.100.2"
FIRST = f"{LASTING}\n192.0.2.2\n"


class Site(Balancer):
    def __init__(self, directory):
        super().__init__(directory)
        self.denied, self.routes = directory / "denied.lst", directory / "routes.map"
        self.denied.write_text(FIRST)
        self.routes.write_text("/known private\n")

    def set_template(self, rules="", in_global="", backend="private"):
        files = {"denied": self.denied, "routes": self.routes}
        self.edit_template(TEMPLATE % {"rules": rules, "in_global": in_global, "backend": backend, **files})

    def serve(self, **template):
        self.set_template(**template)
        self.start()
        self.wait_served(self.add_web())
        self.reload("--if-changed")

    def edit(self, **template):
        worker = self.running().pid
        self.set_template(**template)
        self.wait_other_worker(worker)
        self.wait_converged()

    def reload(self, *options):
        done = self.daemon.command("reload", *options)
        assert done.returncode == 0, done.stderr

    def connect(self, source="127.0.0.1"):
        return closing(http.client.HTTPConnection(self.address, self.haproxy.port, 30, (source, 0)))

    def status_for(self, client=OTHER, path="/"):
        with self.connect() as connection:
            connection.request("GET", path, headers={"x-client": client})
            return connection.getresponse().status

    def tool(self, verb, key):
        assert self.haproxy.ask(f"{verb} acl {self.denied} {key}") == "\n"

    def listed(self):
        return set(self.haproxy.ask(f"show acl {self.denied}").split()[1::2])

    def wait_listed(self, *keys):
        self.until(lambda: self.listed() == set(keys), f"the entries {keys}")

    def wait_count(self, count):
        expected = [{"file": str(self.denied), "count": count}]
        self.until(lambda: self.daemon.status()["run_time_entries"] == expected, f"{count} run-time entries")

    @property
    def store(self):
        return self.directory / "run-time-entries.json"

    @contextmanager
    def asking(self, client, path="/"):
        """Yield the statuses that a client gets meanwhile."""
        statuses, done = set(), threading.Event()

        def ask():
            for _ in range(200_000):
                statuses.add(self.status_for(client, path))
                if done.wait(0.001):
                    return

        with ThreadPoolExecutor() as pool:
            asked = pool.submit(ask)
            try:
                yield statuses
            finally:
                done.set()
            asked.result()


@pytest.fixture
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b")) as made:
        yield made


def addresses(count):
    return "".join(f"10.0.{number >> 8}.{number & 255}\n" for number in range(count))


@pytest.mark.parametrize("more", ["", addresses(3000), "10.1\n"], ids=["few", "whole list", "needs a reload"])
def test_route_never_opens_before_the_entry_that_protects_it(site, more):
    site.serve()
    worker = site.running().pid
    with site.asking(BANNED, "/new") as statuses:
        replace(site.routes, "/new private\n")
        site.until(lambda: site.daemon.status()["changed_files"], "the map to wait")
        replace(site.denied, f"{BANNED}\n{more}")
        site.until(lambda: site.status_for(OTHER, "/new") == 201, "the route")
        assert (site.running().pid != worker) == (more == "10.1\n")
        replace(site.denied, FIRST)
        replace(site.routes, "/known private\n")
        site.until(lambda: site.status_for(BANNED, "/new") == 200, "the undo")
    assert 201 not in statuses


def test_renamed_backend_goes_in_with_its_map(site):
    site.serve()
    with site.asking(OTHER, "/known") as statuses:
        worker = site.running().pid
        site.set_template(backend="renamed")
        time.sleep(0.5)  # the second step of a script
        replace(site.routes, "/known renamed\n")
        site.wait_other_worker(worker)
    assert statuses == {201}


def test_failed_download_empties_no_list(site):
    site.serve()
    site.denied.write_text("")
    site.until(lambda: site.daemon.command("status", "--check").returncode == 1, "a warning")
    site.daemon.end()
    site.daemon.start()
    site.wait_ready()
    replace(site.routes, "/new private\n")
    site.until(lambda: site.status_for(path="/new") == 201, "another list")
    assert site.status_for(LASTING) == 403
    site.reload("--if-changed")
    assert (site.status_for(LASTING), site.daemon.command("status", "--check").returncode) == (200, 0)


@pytest.mark.parametrize("is_renamed", [False, True], ids=["in place", "renamed"])
def test_list_that_is_emptied_while_the_daemon_is_stopped(site, is_renamed):
    site.serve()
    site.daemon.end()
    (replace if is_renamed else Path.write_text)(site.denied, "")
    site.daemon.start()
    site.wait_ready()
    replace(site.routes, "/new private\n")
    site.until(lambda: site.status_for(path="/new") == 201, "another list")
    assert site.status_for(LASTING) == (200 if is_renamed else 403)


def test_bad_certificate_blocks_no_ban(site):
    folder = site.directory / "certificates"
    folder.mkdir()
    (folder / "site.pem").write_text(Certificate.make(site.directory, "site", site.address).bundle)
    site.serve(rules=f"    bind {site.address}:18443 ssl crt {folder}")
    replace(folder / "site.pem", "no certificate\n")
    for address in BANNED, OTHER:
        replace(site.denied, f"{address}\n")
        site.wait_listed(address)
    assert {each["file"] for each in site.daemon.events("file.rejected")} == {str(folder)}


def test_map_that_global_reads_gets_a_reload(site):
    colour = site.directory / "colour.map"
    colour.write_text("live blue\n")
    rule = "    http-request return status 202 if { var(proc.colour) -m str green }"
    site.serve(in_global=f"    set-var proc.colour str(live),map_str({colour})", rules=rule)
    replace(colour, "live green\n")
    site.until(lambda: site.status_for() == 202, "the new value")


def test_ban_of_a_connected_client_gets_a_reload_and_no_other_does(site):
    site.serve(rules=f"    acl refused src -f {site.denied}\n    tcp-request connection reject if refused")
    worker = site.running().pid
    with site.connect("127.0.0.201") as connection:
        connection.request("GET", "/")
        connection.getresponse().read()
        replace(site.denied, "127.0.0.202\n")
        site.reload("--if-changed")
        assert site.running().pid == worker
        replace(site.denied, "127.0.0.200/30\n")
        assert connection.sock.recv(1) == b""
    worker = site.running().pid
    with site.connect("127.0.0.210") as connection:
        connection.request("GET", "/")
        connection.getresponse().read()
        replace(site.denied, "127.0.0.210\n")
        site.reload("--if-changed")
        assert site.running().pid == worker, "a script that asks after each ban must not reload each time"


def test_job_that_rewrites_a_list_needs_no_reload_although_the_worker_has_a_copy(site):
    site.serve()
    for address in BANNED, OTHER, LASTING:
        site.denied.write_text(f"{address}\n")
        site.wait_listed(address)
    site.reload()
    worker = site.running().pid
    assert "Unknown" in site.haproxy.ask(f"show acl {site.denied}")
    site.denied.write_text(f"{BANNED}\n")
    site.until(lambda: site.status_for(BANNED) == 403, "the entry")
    assert site.running().pid == worker
    site.wait_listed(BANNED)


@pytest.mark.stored_data
@pytest.mark.parametrize("in_global", ["", "    lua-load OWN"], ids=["plain", "own script"])
def test_worker_of_our_reload_serves_no_banned_client(site, in_global):
    script = site.directory / "own.lua"
    script.write_text("local x = 1\n")
    many_rules = 400 * f"    http-request deny if {{ src -f {site.denied} }} {{ url,map({site.routes}) -m found }}\n"
    site.denied.write_text(f"{FIRST}{LASTING}\n")
    site.serve(rules=many_rules, in_global=in_global.replace("OWN", str(script)))
    site.tool("add", BANNED)
    site.haproxy.ask(2 * f"del acl {site.denied} {LASTING};")
    site.haproxy.ask(f"add map {site.routes} /new private")
    with site.asking(BANNED) as banned, site.asking(LASTING, "/new") as pardoned:
        for _ in range(4):
            site.reload()
    assert (banned, pardoned) == ({403}, {201})
    assert "entries.lua" not in site.haproxy.config.read_text()


@pytest.mark.stored_data
def test_entries_outlast_restarts_but_not_ten_minutes_without_haproxy(site):
    @contextmanager
    def reboot():
        site.daemon.end()
        site.kill_haproxy()
        yield
        site.haproxy.start()
        site.daemon.start()
        site.wait_ready()

    site.serve()
    site.tool("add", BANNED)
    site.tool("del", LASTING)
    site.wait_count(2)
    site.kill_haproxy()
    replace(site.denied, f"{LASTING}\n192.0.2.3\n")
    site.start_haproxy()
    replace(site.denied, f"{LASTING}\n192.0.2.4\n")
    site.wait_listed(BANNED, "192.0.2.4")

    site.tool("add", OTHER)
    with reboot():
        pass
    assert site.listed() == {BANNED, OTHER, "192.0.2.4"}

    site.tool("add", OTHER)  # the tool restores its bans too
    site.until(lambda: site.haproxy.ask(f"show acl {site.denied}").count(OTHER) == 1, "one entry for the ban")
    site.tool("del", OTHER)
    site.wait_count(2)

    with reboot():
        stored = json.loads(site.store.read_text())
        stored["lists"][str(site.denied)]["seen_at"] -= 700
        site.store.write_text(json.dumps(stored))
    assert site.listed() == {LASTING, "192.0.2.4"}


@pytest.mark.stored_data
def test_stored_entries_end_once_a_daemon_without_that_store_has_run(site):
    site.serve()
    site.tool("add", BANNED)
    site.wait_count(1)
    site.daemon.end()
    site.kill_haproxy()
    record = site.directory / "loaded-files.json"
    stored = json.loads(record.read_text())
    del stored["has_entries_file"]
    record.write_text(json.dumps(stored))
    site.haproxy.start()
    site.daemon.start()
    site.wait_ready()
    site.reload()
    assert site.status_for(BANNED) == 200


@pytest.mark.stored_data
def test_reload_from_the_files_drops_the_stored_entries_too(site):
    site.serve()
    site.tool("add", BANNED)
    site.wait_count(1)
    site.reload("--from-files")
    assert BANNED not in site.store.read_text()
    assert site.status_for(BANNED) == 200


def test_only_our_reload_keeps_entries_if_the_files_are_not_watched(site):
    site.write_settings({"reload": {"watch_files": False}})
    site.serve()
    site.tool("add", BANNED)
    replace(site.denied, f"{OTHER}\n")
    site.reload()
    assert site.listed() == {BANNED, OTHER}
    site.kill_haproxy()
    site.start_haproxy()
    site.reload()
    assert site.listed() == {OTHER}


@pytest.mark.stored_data
def test_entries_of_the_operators_script_are_not_stored(site):
    script = site.directory / "own.lua"
    script.write_text(f'core.register_init(function() core.add_acl("{site.denied}", "{BANNED}") end)\n')
    site.serve(in_global=f"    lua-load {script}")
    site.reload()
    assert site.status_for(BANNED) == 403
    assert not site.store.exists() or BANNED not in site.store.read_text()


def test_quick_undo_in_the_file_ends_what_a_script_wrote_to_file_and_socket(site):
    site.serve()
    replace(site.denied, f"{FIRST}{BANNED}\n")
    site.tool("add", BANNED)
    site.wait_count(1)
    replace(site.denied, FIRST)
    site.wait_listed(*FIRST.split())


def test_expiring_ban_lifts_no_lasting_one(site):
    site.serve()
    site.tool("add", LASTING)
    site.tool("add", BANNED)
    site.reload()
    site.tool("del", LASTING)
    site.tool("del", BANNED)
    site.wait_listed(*FIRST.split())
    site.tool("del", LASTING)
    site.reload()
    assert site.listed() == {"192.0.2.2"}


@pytest.mark.stored_data
def test_undoing_a_rule_ends_its_bans_and_no_other_edit_does(site):
    rule = f"    http-request add-acl({site.denied}) %[hdr(x-client)] if trap"
    members = '{% for server in services["nodes"].servers %} {{ server.address }}{% endfor %}'
    rule = f"    acl ours src{members} 192.0.2.9\n{rule} !ours"
    site.serve(rules=f"    acl trap path_beg /\n{rule}")
    assert site.status_for(BANNED) == 403
    site.wait_served(site.add_web())
    site.reload()
    site.edit(rules=f"    acl trap path_beg /\n{rule}", in_global="    tune.maxaccept 50")
    assert BANNED in site.listed()
    assert not site.store.exists() or BANNED not in site.store.read_text()
    site.edit(rules=f"    acl trap path_beg /trap\n{rule}")
    assert site.status_for(BANNED) == 200


def test_haproxy_starts_from_the_file_of_a_reload_whose_entries_are_gone(site):
    site.serve()
    site.tool("add", BANNED)
    site.reload()
    site.daemon.end()
    with site.haproxy.config.open("a") as config:
        config.write(f"global\n    lua-load {site.haproxy.config}.entries.lua\n")
    assert not list(site.directory.glob("*.entries"))
    site.kill_haproxy()
    site.haproxy.start()
    site.daemon.start()
    site.wait_ready()
    assert site.status_for(BANNED) == 403
