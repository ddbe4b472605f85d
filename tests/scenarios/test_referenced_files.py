"""A list that the template reads: changed, broken, missing, rewritten without pause, and changed unseen."""

import http.client
import os
import shutil
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from testbed.balancer import Balancer, replace
from tests.support.certificate import Certificate
from tests.support.hanging import ENVIRON, hanging

OLD, NEW, THIRD = "127.0.0.201", "127.0.0.202", "127.0.0.203"
TLS_PORT = 18443
TEMPLATE = """\
{%% extends "rosterd:shipped" %%}
{%% block global %%}
%s
{%% endblock %%}
{%% block frontend %%}
    http-request deny if { src -f %s }
%s
{%% endblock %%}
"""


def host_name(number):
    """Return a line that only a reload can put into a list of addresses. The resolver reads it as 10.0.0.N."""
    return f"10.{number}"


class Site(Balancer):
    def __init__(self, directory, **reload):
        super().__init__(directory, {"reload": {"watch_files": True, **reload}})
        self.lists = directory / "lists"
        self.lists.mkdir()
        self.list = self.lists / "blocked.lst"
        self.list.write_text(f"{OLD}\n")
        self.set_template()

    def set_template(self, in_global="", in_frontend=""):
        self.edit_template(TEMPLATE % (in_global, self.list, in_frontend))

    def append(self, address):
        with self.list.open("a") as file:
            file.write(f"{address}\n")

    def serve(self):
        self.start()
        self.wait_served(self.add_web())
        assert self.daemon.command("reload", "--if-changed").returncode == 0
        assert self.daemon.status()["reloads"] == 0

    def blocks(self, source, path="/"):
        connection = http.client.HTTPConnection(self.address, self.haproxy.port, 5, (source, 0))
        try:
            connection.request("GET", path)
            return connection.getresponse().status == 403
        finally:
            connection.close()

    def serves_tls(self, context):
        connection = http.client.HTTPSConnection(self.address, TLS_PORT, timeout=5, context=context)
        connection.sock = context.wrap_socket(socket.socket(), server_hostname="site")
        try:
            connection.sock.settimeout(5)
            connection.sock.connect((self.address, TLS_PORT))
            connection.request("GET", "/")
            return connection.getresponse().status == 200
        except ssl.SSLError, ConnectionResetError, BrokenPipeError:
            return False
        finally:
            connection.close()

    def wait_blocked(self, source, within=30):
        self.until(lambda: self.blocks(source), f"{source} to be blocked", within)
        self.wait_converged()

    def changed_file(self, text, *, rejected=False):
        def find():
            rows = self.daemon.status()["changed_files"]
            return [row for row in rows if text in row["reason"] and row["rejected"] == rejected]

        return self.until(find, f"a changed file with {text!r}")[0]

    def wait_no_changed_file(self):
        self.until(lambda: not self.daemon.status()["changed_files"], "HAProxy to have every file")

    def wait_copy_in_use(self):
        self.until(lambda: "#copy" in self.haproxy.config.read_text(), "the configuration file to name a copy")

    @property
    def worker(self):
        return self.running().pid


@pytest.fixture
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b")) as made:
        yield made


@contextmanager
def rewriting(path, every_s, longest_s=200, first_line="10.0.0.{}".format):
    """Rewrite a list in place, slowly, with OLD as its last line."""
    done = threading.Event()

    def rewrite():
        for number in range(int(longest_s / every_s)):
            with path.open("w") as file:
                file.write(f"{first_line(number % 250)}\n")
                file.flush()
                done.wait(every_s / 2)
                file.write(f"{NEW}\n{OLD}\n")
            if done.wait(every_s / 2):
                return

    thread = threading.Thread(target=rewrite)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def test_changed_list_applies_without_a_reload(site):
    site.serve()
    with site.traffic():
        worker = site.worker
        replace(site.list, f"{OLD}\n")
        assert site.daemon.command("reload", "--if-changed").returncode == 0
        assert site.worker == worker

        with site.list.open("w") as file:
            file.write(f"{NEW}\n")
            file.flush()
            site.changed_file("writer")
            assert site.daemon.command("reload", "--if-changed", "--timeout", "1").returncode == 1
            assert site.worker == worker
            file.write(f"{OLD}\n")
        site.wait_blocked(NEW)
        assert site.blocks(OLD)

        target = site.directory / "elsewhere.lst"
        target.write_text(f"{THIRD}\n")
        (site.lists / "link").symlink_to(target)
        (site.lists / "link").replace(site.list)
        site.wait_blocked(THIRD)

        replace(target, f"{NEW}\n")
        assert site.daemon.command("reload", "--if-changed").returncode == 0
        assert (site.blocks(NEW), site.blocks(THIRD), site.worker) == (True, False, worker)
        assert len(site.daemon.events("list.updated")) == 3


def test_list_that_needs_a_reload_is_loaded_once_a_minute_or_on_request(site):
    site.serve()
    with site.traffic():
        replace(site.list, f"{NEW}\n{host_name(1)}\n")
        site.wait_blocked(NEW)
        replace(site.list, f"{OLD}\n{host_name(2)}\n")
        site.until(lambda: (site.changed_file("minute")["due_in_s"] or 0) > 5, "the list to wait for the minute")
        assert str(site.list) in site.daemon.command("status").stdout
        site.wait_served(site.add_web())
        assert not site.blocks(OLD)
        assert site.daemon.command("reload").returncode == 0
        assert site.daemon.status()["changed_files"] == []
        site.wait_blocked(OLD)


def test_list_that_needs_a_reload_gets_it_although_it_never_stops_changing(site):
    site.serve()
    with rewriting(site.list, every_s=0.6, first_line=host_name):
        site.until(lambda: site.blocks(NEW), "the new list", 45)
        assert site.blocks(OLD)


def test_list_that_no_longer_needs_a_reload_goes_in_without_one(site):
    site.serve()
    worker = site.worker
    site.list.write_text(f"{NEW}\n10.0.0.1x\n")
    site.daemon.wait_event("file.rejected")
    site.list.write_text(f"{NEW}\n")
    site.wait_blocked(NEW)
    assert site.worker == worker

    replace(site.list, f"{THIRD}\n{host_name(1)}\n")
    site.wait_blocked(THIRD)
    worker = site.worker
    replace(site.list, f"{THIRD}\n{host_name(1)}\n{host_name(2)}\n")
    site.changed_file("minute")
    replace(site.list, f"{THIRD}\n{host_name(1)}\n{OLD}\n")
    site.wait_blocked(OLD)
    assert site.worker == worker


def test_first_half_of_a_list_that_is_written_in_two_steps_does_not_apply(site):
    site.serve()
    site.list.write_text(f"{NEW}\n")
    site.changed_file("just changed")
    site.append(OLD)
    site.wait_blocked(NEW)
    site.daemon.wait_event("list.updated")
    assert [each["changes"] for each in site.daemon.events("list.updated")] == [1]


def test_map_waits_for_the_edit_that_adds_its_backend(site):
    routes = site.lists / "routes.map"
    routes.write_text("")
    rule = f"    use_backend %[path,map_str({routes})] if {{ path,map_str({routes}) -m found }}"
    site.set_template(in_frontend=rule)
    site.serve()
    worker = site.worker
    with site.template.open("a") as template:
        template.write("{% block sections %}\nbackend added\n")
        template.flush()
        replace(routes, "/added added\n")
        site.changed_file("another change")
        assert "/added" not in site.haproxy.ask(f"show map {routes}")
        template.write("    http-request deny\n{% endblock %}\n")
    site.wait_other_worker(worker)
    assert (site.blocks(NEW, "/added"), site.daemon.events("list.updated")) == (True, [])


def test_rejected_edit_holds_up_only_the_map_that_names_its_backend(site):
    routes = site.lists / "routes.map"
    routes.write_text("")
    rule = f"    use_backend %[path,map_str({routes})] if {{ path,map_str({routes}) -m found }}"
    site.set_template(in_frontend=rule)
    site.serve()
    good = site.template.read_text() + "{% block sections %}\nbackend added\n    http-request deny\n{% endblock %}\n"
    site.edit_template(good.replace("backend added", "backend added\n    bogus"))
    site.daemon.wait_event("config.candidate_rejected")
    replace(routes, "/known nodes\n")
    site.until(lambda: "/known" in site.haproxy.ask(f"show map {routes}"), "the route to a backend that exists")
    replace(routes, "/known nodes\n/added added\n")
    site.changed_file("rejected edit")
    site.append(NEW)
    site.until(lambda: site.blocks(NEW), "the ban")
    assert site.daemon.command("reload", "--if-changed").returncode != 0
    assert "/added" not in site.haproxy.ask(f"show map {routes}")
    site.edit_template(good)
    site.until(lambda: site.blocks(THIRD, "/added"), "the route to the new backend")


def test_request_waits_for_a_list_that_is_often_rewritten_in_place(site):
    site.serve()
    for source in (NEW, THIRD, OLD) * 2:
        site.list.write_text(f"{source}\n")
        assert site.daemon.command("reload", "--if-changed").returncode == 0
        assert site.blocks(source)


def test_request_ends_although_the_list_keeps_growing(site):
    def grow():
        for number in range(400):
            site.append(f"10.0.{number // 250}.{number % 250}")
            if done.wait(0.15):
                return

    site.serve()
    worker, done = site.worker, threading.Event()
    with ThreadPoolExecutor() as pool:
        pool.submit(grow)
        site.append(NEW)
        answer = site.daemon.command("reload", "--if-changed", "--timeout", "30")
        done.set()
    assert (answer.returncode, site.blocks(NEW), site.worker) == (0, True, worker)


def test_rejected_list_holds_up_no_join_edit_or_restart(site):
    site.serve()
    with site.traffic():
        worker = site.worker
        replace(site.list, f"{NEW}\r{OLD}\r")
        site.changed_file("CR", rejected=True)
        assert site.daemon.command("reload").returncode == 6
        replace(site.list, f"{NEW}\nnot-an-address\n")
        assert site.changed_file("of file", rejected=True)["file"] == str(site.list)
        assert site.daemon.command("status", "--check").returncode == 1
        refused = site.daemon.command("reload")
        assert (refused.returncode, f"{site.list} is rejected" in refused.stderr) == (6, True)
        site.wait_served(site.add_web())
        assert site.worker == worker

        site.set_template("    tune.maxaccept 50")
        site.wait_other_worker(worker)
        site.wait_converged()
        assert (site.blocks(OLD), site.blocks(NEW)) == (True, False)

    site.list.unlink()
    site.daemon.end()
    site.kill_haproxy()
    site.daemon.start()
    site.start_haproxy()
    site.changed_file("failed to open", rejected=True)
    assert site.blocks(OLD)

    replace(site.list, f"{NEW}\n")
    site.wait_blocked(NEW)
    site.wait_no_changed_file()
    assert "#copy" not in site.haproxy.config.read_text()


def test_changes_while_the_daemon_is_stopped(site):
    site.serve()
    worker = site.worker
    site.daemon.end()
    replace(site.list, f"{OLD}\n")
    site.daemon.start()
    site.wait_ready()
    assert site.daemon.command("reload", "--if-changed").returncode == 0
    assert site.worker == worker

    site.daemon.end()
    replace(site.list, f"{NEW}\n")
    site.daemon.start()
    site.wait_blocked(NEW)
    assert (site.blocks(OLD), site.worker) == (False, worker)

    site.daemon.end()
    site.kill_haproxy()
    site.list.unlink()
    site.daemon.start()
    site.wait_copy_in_use()
    site.start_haproxy()
    assert site.blocks(NEW)


def test_without_the_key_only_the_command_reloads(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b"), watch_files=False) as site:
        site.serve()
        replace(site.list, "not-an-address\n")
        assert site.daemon.command("reload").returncode == 6
        assert site.daemon.command("status", "--check").returncode == 0

        replace(site.list, f"{NEW}\n")
        site.wait_served(site.add_web())
        assert not site.blocks(NEW)
        assert site.daemon.command("reload", "--if-changed").returncode == 0
        site.wait_blocked(NEW)
        worker = site.worker
        assert site.daemon.command("reload", "--if-changed").returncode == 0
        assert site.worker == worker
        assert site.daemon.command("reload").returncode == 0
        assert site.worker != worker


def test_changed_list_ends_no_old_worker(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b"), max_old_workers=1, on_worker_limit="end_oldest") as site:
        site.write_settings({"proxy": {"hard_stop_after_s": 600}})
        site.serve()
        with socket.create_connection((site.address, site.haproxy.port)) as client:
            client.sendall(b"POST /delay HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n")
            assert site.daemon.command("reload").returncode == 0
            replace(site.list, f"{THIRD}\n")
            site.wait_blocked(THIRD)
            replace(site.list, f"{NEW}\n{host_name(1)}\n")
            site.changed_file("old workers")
            site.wait_served(site.add_web())
            assert not site.blocks(NEW)
        site.wait_blocked(NEW)
        assert site.daemon.events("old_worker.ended") == []


def test_no_reload_finds_half_of_a_list_that_is_rewritten_in_place(site):
    site.serve()
    with site.traffic(), rewriting(site.list, every_s=0.6):
        site.wait_blocked(NEW)
        for _ in range(6):
            assert site.daemon.command("reload").returncode == 0
            assert site.blocks(OLD)
        site.until(lambda: len(list(site.directory.glob("*.copies/*blocked.lst"))) <= 3, "old copies to be removed")


def test_list_that_grows_after_its_reload_is_repaired_once_a_minute(site):
    site.serve()
    with site.traffic():
        site.list.write_text(f"{NEW}\n{host_name(1)}\n")
        site.wait_blocked(NEW)
        site.append(f"{OLD}\n{host_name(2)}")
        site.wait_blocked(OLD)
        site.append(f"{THIRD}\n{host_name(3)}")
        site.changed_file("minute")
        assert not site.blocks(THIRD)


@contextmanager
def mounted_alone(site):
    source = site.directory / "on-the-host.lst"
    shutil.copy(site.list, source)
    subprocess.run(["mount", "--bind", source, site.list], check=True)
    try:
        site.serve()
        yield source
    finally:
        subprocess.run(["umount", "--lazy", site.list], check=True)


@contextmanager
def in_replaced_folder(site):
    site.serve()
    shutil.rmtree(site.lists)
    site.lists.mkdir()
    site.list.write_text("not-an-address\n")  # the status shows when this is read, and it starts no minute
    site.changed_file("of file", rejected=True)
    replace(site.list, f"{OLD}\n")
    site.wait_no_changed_file()
    yield site.list


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a file")


@pytest.mark.parametrize("place", [pytest.param(mounted_alone, marks=needs_root), in_replaced_folder])
def test_writer_that_keeps_the_list_open_is_awaited(site, place):
    with place(site) as path, site.traffic():
        with path.open("w") as file:
            file.write(f"{NEW}\n")
            file.flush()
            site.changed_file("writer")
            assert site.daemon.command("reload", "--timeout", "3").returncode == 1
            assert site.blocks(OLD)
            file.write(f"{OLD}\n")
        site.wait_blocked(NEW)
        assert site.blocks(OLD)


def test_add_acl_works_after_appends_and_with_a_copy(site):
    def ban(source):
        assert not site.blocks(source, "/trap")
        assert site.blocks(source)

    def is_read():
        return site.list.read_text() in [copy.read_text() for copy in site.directory.glob("*.copies/*blocked.lst")]

    site.set_template(in_frontend=f"    http-request add-acl({site.list}) %[src] if {{ path /trap }}")
    site.serve()
    for address in "10.0.0.1", "10.0.0.2", NEW:
        site.append(address)
        site.until(is_read, "the daemon to read the list")
    site.wait_blocked(NEW)
    ban(THIRD)
    assert THIRD in site.haproxy.ask(f"show acl {site.list}")

    site.append("not-an-address")
    site.wait_copy_in_use()
    site.kill_haproxy()
    site.start_haproxy()
    ban(THIRD)


def revocation_list(issuer, *revoked):
    certificate = x509.load_pem_x509_certificate(issuer.certificate.read_bytes())
    yesterday = datetime.now(UTC) - timedelta(days=1)
    builder = x509.CertificateRevocationListBuilder().issuer_name(certificate.subject)
    builder = builder.last_update(yesterday).next_update(yesterday + timedelta(days=3))
    for each in revoked:
        serial_number = x509.load_pem_x509_certificate(each.certificate.read_bytes()).serial_number
        entry = x509.RevokedCertificateBuilder().serial_number(serial_number).revocation_date(yesterday)
        builder = builder.add_revoked_certificate(entry.build())
    key = serialization.load_pem_private_key(issuer.key.read_bytes(), None)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


def test_revocation_list_in_a_crt_list_is_followed(site):
    server, ca = (Certificate.make(site.lists, name, site.address) for name in ("site", "ca"))
    client = Certificate.make(site.lists, "client", site.address, issuer=ca)
    bundle, crt_list, revoked = site.directory / "site.pem", site.directory / "crt.lst", site.lists / "revoked.pem"
    bundle.write_text(server.bundle)
    revoked.write_text(revocation_list(ca))
    crt_list.write_text(f"{bundle} [ca-file ca.crt verify required crl-file revoked.pem] site\n")
    site.set_template(f"    ca-base {site.lists}", f"    bind {site.address}:{TLS_PORT} ssl crt-list {crt_list}")
    site.serve()
    context = server.client_context()
    context.load_cert_chain(client.certificate, client.key)
    assert site.serves_tls(context)

    with revoked.open("w") as file:
        site.changed_file("writer")
        assert site.daemon.command("reload", "--timeout", "3").returncode == 1
        file.write(revocation_list(ca, client))
    site.until(lambda: not site.serves_tls(context), "the client to be refused")


@pytest.mark.parametrize(("in_global", "key_name"), [("", "site.crt.key"), ("    ssl-load-extra-del-ext", "site.key")])
def test_certificate_with_a_separate_key_has_a_last_good_copy(site, tmp_path, in_global, key_name):
    old, new = (Certificate.make(folder, "site", site.address) for folder in (site.directory, tmp_path))
    certificate, key = site.lists / "site.crt", site.lists / key_name
    shutil.copy(old.certificate, certificate)
    shutil.copy(old.key, key)
    site.set_template(in_global, f"    bind {site.address}:{TLS_PORT} ssl crt {certificate}")
    site.serve()
    site.haproxy.config.chmod(0o644)

    shutil.copy(new.key, key)
    site.wait_copy_in_use()
    site.kill_haproxy()
    site.start_haproxy()
    site.until(lambda: site.serves_tls(old.client_context()), "the last good certificate")

    shutil.copy(new.certificate, certificate)
    site.until(lambda: site.serves_tls(new.client_context()), "the new certificate")
    site.wait_no_changed_file()
    assert {copy.stat().st_mode & 0o777 for copy in site.directory.glob("*.copies/*.key")} == {0o640}


def test_edit_is_tried_again_when_its_file_appears(site):
    site.serve()
    script = site.lists / "start.lua"
    site.set_template(f"    lua-load {script}")
    site.daemon.wait_event("config.candidate_rejected")
    mark = site.daemon.mark()
    replace(script, "local x = 1\n")
    site.daemon.wait_event("config.candidate_accepted", mark)
    site.wait_converged()

    replace(script, "this is no Lua\n")
    replace(site.list, f"{NEW}\n")
    site.wait_blocked(NEW)
    assert site.changed_file("Lua", rejected=True)["file"] == str(script)


def test_script_that_fails_only_at_the_start_is_rejected(site):
    script = site.lists / "start.lua"
    script.write_text("local x = 1\n")
    site.set_template(f"    lua-load {script}")
    site.serve()
    with site.traffic():
        replace(script, 'if not os.getenv("HAPROXY_MWORKER_REEXEC") then return end\nerror("too late")\n')
        assert site.changed_file("", rejected=True)["file"] == str(script)
        site.wait_copy_in_use()
        replace(site.list, f"{NEW}\n")
        site.wait_blocked(NEW)


def test_list_that_hangs_is_rejected(site):
    site.daemon.environ = ENVIRON
    site.serve()
    with site.traffic():
        with hanging(site.list):
            site.changed_file("not read within", rejected=True)
            site.wait_served(site.add_web())
        site.wait_no_changed_file()
        os.mkfifo(site.lists / "fifo")
        (site.lists / "fifo").replace(site.list)
        site.changed_file("FIFO", rejected=True)
        site.wait_served(site.add_web())
        assert site.blocks(OLD)


@pytest.mark.release
def test_list_that_is_rewritten_each_second_reloads_once_a_minute(site):
    site.serve()
    mark = site.daemon.mark()
    with site.traffic(rate=20), rewriting(site.list, every_s=1.0, first_line=host_name):
        site.daemon.wait_event("proxy.reloaded", mark)
        first_at = time.monotonic()

        def has_reloaded_again():
            assert site.blocks(OLD)
            return site.daemon.events("proxy.reloaded", mark)[1:]

        site.until(has_reloaded_again, "the second reload", 120)
        assert time.monotonic() - first_at > 55
