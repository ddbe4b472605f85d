"""HAProxy serves the certificates of the folder while files change and clients connect all the time."""

import http.client
import os
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import psutil
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from rosterd.certificates.pem import read_certificate
from testbed.authority import Issued, authority
from testbed.balancer import Balancer, replace
from testbed.handshake import certificate_shown
from testbed.web_server import WebServer
from tests.support.certificate import Certificate

DEPLOY_HOOK = Path(__file__).parents[2] / "haproxy" / "standalone" / "deploy-certificate"

LONG_KEYS = """\
openssl_conf = all
[all]
ssl_conf = ssl
[ssl]
system_default = default
[default]
CipherString = DEFAULT@SECLEVEL=3
"""
"""OpenSSL's configuration with which an RSA key needs 3072 bits."""

PORT = 8443
CLIENTS = 4
RENEWALS = 20


class Site:
    """A balancer that serves HTTPS with the files of a folder."""

    def __init__(self, directory: Path) -> None:
        self.folder = directory / "certificates"
        self.folder.mkdir()
        self._made = directory / "made"
        self._made.mkdir()
        self._count = 0
        self.balancer = Balancer(directory)
        tls = {"certificates": str(self.folder), "bind": f"{self.balancer.address}:{PORT}"}
        self.balancer.settings["tls"] = tls
        self.balancer.write_settings()

    def make(self, name: str) -> Certificate:
        """Make a certificate for a host name."""
        self._count += 1
        directory = self._made / str(self._count)
        directory.mkdir()
        return Certificate.make(directory, name, self.balancer.address)

    def put(self, file: str, certificate: Certificate) -> None:
        """Write a certificate as a deploy hook does."""
        replace(self.folder / file, certificate.bundle)

    def shown(self, name: str) -> bytes:
        """Return the certificate that a client receives for this name."""
        return certificate_shown((self.balancer.address, PORT), name)

    def wait_shown(self, name: str, certificate: Certificate) -> None:
        """Wait until clients receive this certificate."""
        wanted = ssl.PEM_cert_to_DER_cert(certificate.certificate.read_text(encoding="ascii"))
        self.balancer.until(lambda: self.shown(name) == wanted, f"the new certificate of {name}")

    def wait_issued(self, name: str, issued: Issued) -> None:
        """Wait until HTTPS is on, and clients receive this certificate."""

        def is_shown() -> bool:
            with suppress(ConnectionError):
                return self.shown(name) == issued.der
            return False

        self.balancer.until(is_shown, f"the certificate of {name}", within=60.0)

    def row(self, file: str) -> dict[str, object]:
        """Return a file's row in the status."""
        rows = self.balancer.daemon.status().get("certificates", {"files": []})["files"]
        return next((row for row in rows if row["file"] == file), {})


@dataclass
class Handshakes:
    """The outcomes of the handshakes of clients that connect all the time."""

    outcomes: Counter[str] = field(default_factory=Counter)

    @property
    def failed(self) -> dict[str, int]:
        """The errors, with their numbers."""
        return {outcome: number for outcome, number in self.outcomes.items() if outcome}


@contextmanager
def connecting(site: Site, name: str) -> Iterator[Handshakes]:
    """Connect over TLS all the time, with several clients."""
    found, stop = Handshakes(), threading.Event()

    def connect() -> None:
        while not stop.is_set():
            try:
                site.shown(name)
            except OSError as error:
                found.outcomes[repr(error)] += 1
            else:
                found.outcomes[""] += 1

    clients = [threading.Thread(target=connect) for _ in range(CLIENTS)]
    for client in clients:
        client.start()
    try:
        yield found
    finally:
        stop.set()
        for client in clients:
            client.join()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """A site with one certificate."""
    made = Site(tmp_path)
    with made.balancer:
        made.put("site.pem", made.make("site.example"))
        made.balancer.start()
        made.balancer.wait_ready()
        yield made


def test_renewed_certificates_cost_no_handshake_and_no_reload(site: Site) -> None:
    worker = site.balancer.running().pid
    with connecting(site, "site.example") as handshakes:
        for _ in range(RENEWALS):
            certificate = site.make("site.example")
            site.put("site.pem", certificate)
            site.wait_shown("site.example", certificate)
    assert handshakes.failed == {}
    assert site.balancer.running().pid == worker
    site.balancer.until(
        lambda: len(site.balancer.daemon.events("site_certificates.changed", renewed=["site.pem"])) == RENEWALS,
        "a log line for each renewal",
    )


def test_certificates_come_and_go_without_a_reload(site: Site) -> None:
    worker = site.balancer.running().pid
    first, second = site.make("shop.example"), site.make("shop.example")
    default = site.shown("unknown.example")
    site.put("shop.pem", first)
    site.wait_shown("shop.example", first)
    site.put("shop.pem", second)
    site.wait_shown("shop.example", second)
    (site.folder / "shop.pem").unlink()
    site.balancer.until(lambda: site.shown("shop.example") == default, "the default certificate")
    assert site.balancer.running().pid == worker


def test_certificate_beside_an_older_one_with_its_names_replaces_it(site: Site) -> None:
    """HAProxy alone would serve the older one. When the file of the new one is removed, the old one is served again."""
    issuer = authority()
    old, new = issuer.issue("shop.example"), issuer.issue("shop.example", days=(-0.5, 20))
    (site.folder / "shop-1.pem").write_bytes(old.bundle)
    site.balancer.until(lambda: site.shown("shop.example") == old.der, "the first certificate")
    with connecting(site, "shop.example") as handshakes:
        (site.folder / "shop-2.pem").write_bytes(new.bundle)
        site.balancer.until(lambda: site.shown("shop.example") == new.der, "the certificate beside it")
        assert site.row("shop-1.pem") == {}
        (site.folder / "shop-2.pem").unlink()
        site.balancer.until(lambda: site.shown("shop.example") == old.der, "the first certificate again")
    assert handshakes.failed == {}


def test_file_with_a_mistake_changes_nothing(site: Site) -> None:
    """The error has the reason, and no part of the key."""
    before = site.shown("site.example")
    other, certificate = site.make("site.example"), site.make("site.example")
    key = other.key.read_text(encoding="ascii")
    replace(site.folder / "site.pem", certificate.certificate.read_text(encoding="ascii") + key)
    rejected = site.balancer.daemon.wait_event("site_certificate.rejected", file="site.pem")
    assert "the key is not that of its first certificate" in rejected["error"]
    assert site.shown("site.example") == before
    row = site.row("site.pem")
    assert (row["names"], row["error"]) == (["site.example", site.balancer.address], rejected["error"])
    assert key.splitlines()[1] not in site.balancer.daemon.log + str(site.balancer.daemon.status())
    core_dump, _ = psutil.Process(site.balancer.daemon.pid).rlimit(psutil.RLIMIT_CORE)
    assert core_dump in {0, 1}, "the kernel may write the keys into a core dump"


def test_certificate_that_haproxy_cannot_use_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """OpenSSL demands longer keys here. HAProxy would not start with the file, so its copy must be removed again."""
    rules = tmp_path / "openssl.cnf"
    rules.write_text(LONG_KEYS, encoding="ascii")
    monkeypatch.setenv("OPENSSL_CONF", str(rules))
    site = Site(tmp_path)
    with site.balancer:
        site.put("site.pem", site.make("site.example"))
        site.balancer.start()
        site.balancer.wait_ready()
        before, worker = site.shown("site.example"), site.balancer.running().pid
        short = authority().issue("site.example", key=rsa.generate_private_key(65537, 2048))
        replace(site.folder / "site.pem", short.bundle.decode())
        rejected = site.balancer.daemon.wait_event("site_certificate.rejected", within=30.0)
        assert "HAProxy refuses it: " in rejected["error"]
        assert (site.shown("site.example"), site.balancer.running().pid) == (before, worker)
        assert site.balancer.daemon.command("check").returncode != 0
        site.balancer.write_settings({"proxy": {"client_timeout_s": 33}})
        site.balancer.wait_other_worker(worker)
        assert site.shown("site.example") == before


def test_reload_with_a_damaged_file_succeeds(site: Site) -> None:
    """HAProxy reads copies of the last valid files."""
    before, mark = site.shown("site.example"), site.balancer.daemon.mark()
    replace(site.folder / "site.pem", "damaged")
    site.balancer.daemon.wait_event("site_certificate.rejected", mark)
    site.balancer.write_settings({"proxy": {"client_timeout_s": 33}})
    site.balancer.daemon.wait_event("proxy.reloaded", mark)
    assert site.shown("site.example") == before


def test_commands_report_the_problems_of_the_folder(site: Site) -> None:
    """`check` names files with a mistake, and hosts without a certificate; `plan` names what HAProxy lacks."""
    daemon, name = site.balancer.daemon, "site.example"
    site.balancer.settings["services"] = [{"name": "nodes", "hosts": [name, "*.site.example"]}]
    site.balancer.write_settings()
    checked = daemon.command("check")
    assert checked.returncode == 0, checked.stderr
    assert "no certificate has the name *.site.example" in checked.stderr
    assert f"no certificate has the name {name}" not in checked.stderr
    assert f"{site.folder}/site.pem: the certificate expires on" in checked.stderr

    daemon.end()
    site.put("new.pem", site.make("new.example"))
    (site.folder / "bad.pem").write_text("damaged", encoding="ascii")
    assert f"{site.folder}/bad.pem: it has no certificate in PEM format" in daemon.command("check").stderr
    planned = daemon.command("plan", "--members", "-", stdin='{"members": []}')
    assert "certificate: add new.pem" in planned.stdout
    assert "bad.pem" not in planned.stdout


def test_authority_reaches_the_acme_client_and_others_are_redirected(site: Site) -> None:
    """The ACME client answers over HTTP, and only while it requests a certificate."""
    client = WebServer.start()
    try:
        mark = site.balancer.daemon.mark()
        site.balancer.write_settings({"tls": {"acme_challenge": f"{client.address}:{client.port}"}})
        site.balancer.daemon.wait_event("proxy.reloaded", mark)
        status, _, headers = site.balancer.get("site.example", "/.well-known/acme-challenge/token")
        assert (status, headers["x-backend-ip"]) == (200, client.address)
        assert site.balancer.get("site.example")[0] == 301
    finally:
        client.kill()


def test_clients_choose_no_key_exchange_or_cipher_that_is_weak_or_costly(site: Site) -> None:
    """OpenSSL's configuration on the machine may allow more."""
    new, old = ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2
    served = {
        (version, curve, cipher): _is_served(site, version, curve, cipher)
        for version, curve, cipher in (
            (new, "prime256v1", "DEFAULT"),
            (new, "secp384r1", "DEFAULT"),
            (new, "secp521r1", "DEFAULT"),
            (old, "prime256v1", "ECDHE-ECDSA-AES128-GCM-SHA256"),
            (old, "prime256v1", "ECDHE-ECDSA-AES128-SHA256"),
        )
    }
    assert list(served.values()) == [True, True, False, True, False], served


def _is_served(site: Site, version: ssl.TLSVersion, curve: str, cipher: str) -> bool:
    """True if a client that offers nothing else gets a connection; its second one must resume the first session."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.minimum_version = context.maximum_version = version
    context.set_ecdh_curve(curve)
    context.set_ciphers(cipher)
    session, resumed = None, []
    for _ in range(2):
        raw = socket.create_connection((site.balancer.address, PORT), timeout=30)
        try:
            with context.wrap_socket(raw, server_hostname="site.example", session=session) as connection:
                connection.send(b"HEAD / HTTP/1.1\r\nHost: site.example\r\n\r\n")
                connection.recv(4096)
                session = connection.session
                resumed.append(connection.session_reused)
        except ssl.SSLError:
            return False
    assert resumed == [False, True]
    return True


def test_client_without_a_certificate_of_the_authority_is_refused(site: Site) -> None:
    mine, other = site.make("client.example"), site.make("client.example")
    mark = site.balancer.daemon.mark()
    site.balancer.write_settings({"tls": {"client_ca_file": str(mine.certificate)}})
    site.balancer.daemon.wait_event("proxy.reloaded", mark)
    assert _status_with(site, mine) == 503, "no server yet, and the client was let in"
    with pytest.raises(OSError, match=r"alert|reset|EOF|closed"):
        _status_with(site, other)


def _status_with(site: Site, certificate: Certificate) -> int:
    """Send a request with a client certificate, and return the status of the answer."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(certificate.certificate, certificate.key)
    connection = http.client.HTTPSConnection(site.balancer.address, PORT, timeout=30, context=context)
    try:
        connection.request("GET", "/")
        return connection.getresponse().status
    finally:
        connection.close()


def test_balancer_starts_without_any_certificate(tmp_path: Path) -> None:
    """An ACME client needs a running balancer to get the first certificate."""
    site = Site(tmp_path)
    with site.balancer:
        site.balancer.start()
        site.balancer.wait_ready()
        assert site.balancer.get()[0] == 503, "no server yet, and no redirect to the placeholder"
        certificate = site.make("site.example")
        site.put("site.pem", certificate)
        site.wait_shown("site.example", certificate)
        site.balancer.until(lambda: site.balancer.get()[0] == 301, "the redirect", within=60.0)


def test_http_site_keeps_serving_until_check_accepts_the_folder(tmp_path: Path) -> None:
    """A restart does not apply the edit either. Then certbot's folders work, and so do renewals in them."""
    site, issuer = Site(tmp_path), authority()
    balancer, daemon, tls = site.balancer, site.balancer.daemon, site.balancer.settings.pop("tls")
    first, second, third = (issuer.issue("site.example") for _ in range(3))
    first.save_as_certbot(tmp_path, "site.example")
    key = tmp_path / "archive/site.example/privkey1.pem"
    key.write_bytes(second.key_pem)
    balancer.write_settings()
    with balancer:
        balancer.start()
        balancer.wait_served(balancer.add_web())
        worker = balancer.running().pid
        balancer.write_settings({"tls": tls | {"certificates": str(tmp_path / "live/site.example")}})
        error, checked = daemon.wait_event("config.candidate_rejected")["error"], daemon.command("check")
        assert "site.example/fullchain.pem: the key is not that of" in error
        assert (checked.returncode, error.splitlines()[-1].strip() in checked.stderr) == (3, True)
        mark = daemon.mark()
        balancer.restart_daemon()
        assert daemon.wait_event("config.candidate_rejected", mark)["error"] == error
        assert (balancer.get()[0], balancer.running().pid) == (200, worker)

        key.write_bytes(first.key_pem)
        os.kill(daemon.pid, signal.SIGHUP)  # it would try again by itself, later
        site.wait_issued("site.example", first)
        balancer.until(lambda: balancer.get()[0] == 301, "the redirect")
        second.save_as_certbot(tmp_path, "site.example")
        site.wait_issued("site.example", second)

        balancer.write_settings({"tls": tls | {"certificates": str(tmp_path / "live")}})
        balancer.until(lambda: site.row("site.example"), "the subfolder in the status")
        third.save_as_certbot(tmp_path, "site.example")
        site.wait_issued("site.example", third)


def test_wildcard_takes_over_when_a_certificate_expires(site: Site) -> None:
    """HAProxy alone prefers the expired one: it has the exact name and an ECDSA key, and is loaded first."""
    issuer, balancer = authority(), site.balancer
    wildcard = issuer.issue("*.shop.example", key=rsa.generate_private_key(65537, 2048))
    replace(site.folder / "z.pem", wildcard.bundle.decode())
    site.wait_issued("www.shop.example", wildcard)
    exact = issuer.issue("www.shop.example", days=(-0.5, 8 / 86400))
    replace(site.folder / "a.pem", exact.bundle.decode())
    site.wait_issued("www.shop.example", exact)
    site.wait_issued("www.shop.example", wildcard)
    assert time.time() >= exact.certificate.not_valid_after_utc.timestamp()
    worker = balancer.running().pid
    balancer.write_settings({"proxy": {"client_timeout_s": 33}})
    balancer.wait_other_worker(worker)
    assert site.shown("www.shop.example") == wildcard.der
    assert site.shown("unknown.example") == site.shown("site.example")
    assert site.row("a.pem") == {}


def test_certificate_with_440_names_holds_up_no_renewal(site: Site) -> None:
    """Its own renewal needs a reload, which is put off here: the status has the certificate that clients get."""
    issuer, balancer, name = authority(), site.balancer, "many.example"
    names = [f"customer-{number:09}.example.org" for number in range(439)]
    first, second = (issuer.issue(name, days=(-1, days), also=names) for days in (30, 60))
    replace(site.folder / "many.pem", first.bundle.decode())
    site.wait_issued(name, first)
    balancer.until(lambda: site.row("many.pem").get("error") == "", "the status to show it as loaded")
    balancer.wait_converged()
    worker, mark = balancer.running().pid, balancer.daemon.mark()
    balancer.write_settings({"reload": {"min_interval_s": 600}})
    balancer.daemon.wait_event("config.candidate_loaded", mark)
    for big in first, second:
        renewed = issuer.issue("site.example")
        replace(site.folder / "many.pem", big.bundle.decode())
        replace(site.folder / "site.pem", renewed.bundle.decode())
        site.wait_issued("site.example", renewed)
    assert "HAProxy has not loaded it" in balancer.until(lambda: str(site.row("many.pem")["error"]), "the reason")
    assert site.row("many.pem")["expires_at"] == f"{first.certificate.not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}"
    assert (site.shown(name), balancer.running().pid) == (first.der, worker)
    balancer.write_settings()
    balancer.restart_daemon()  # the next one finds the difference too
    site.wait_issued(name, second)
    balancer.until(lambda: not site.row("many.pem")["error"], "the status to show it as loaded")
    assert site.row("many.pem")["expires_at"] == f"{second.certificate.not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}"
    (site.folder / "many.pem").unlink()
    site.wait_issued(name, renewed)


@pytest.mark.parametrize("client", ["certbot", "lego 4", "lego 5"])
def test_deploy_hook_puts_a_certificate_into_the_folder(client: str, tmp_path: Path) -> None:
    """The file has certificate, chain and key, and only its group may read it."""
    issued = authority().issue_authority("Intermediate").issue("www.example.org")
    live, folder = tmp_path / "www.example.org", tmp_path / "tls"
    live.mkdir()
    chain, key = live / "fullchain.pem", live / "privkey.pem"
    chain.write_bytes(issued.pem + issued.chain)
    key.write_bytes(issued.key_pem)
    lego = live / "www.example.org.crt"
    lego.symlink_to(chain)
    of_client = {
        "certbot": {"RENEWED_LINEAGE": str(live)},
        "lego 5": {"LEGO_HOOK_CERT_PATH": str(lego), "LEGO_HOOK_CERT_KEY_PATH": str(key)},
        "lego 4": {"LEGO_CERT_DOMAIN": live.name, "LEGO_CERT_PATH": str(chain), "LEGO_CERT_KEY_PATH": str(key)},
    }
    group = {"TLS_CERTIFICATES": str(folder), "TLS_GROUP": str(os.getgid())}
    subprocess.run([DEPLOY_HOOK], env=os.environ | group | of_client[client], check=True)
    (file,) = folder.iterdir()
    assert file.name == "www.example.org.pem"
    assert file.stat().st_mode & 0o777 == 0o640
    assert read_certificate(file.read_bytes()).names == ("www.example.org",)


def test_certificate_that_haproxy_cannot_change_while_it_runs_is_one_reload(site: Site) -> None:
    """A command as long as this chain can crash HAProxy 2.6."""
    mark = site.balancer.daemon.mark()
    issuer = authority()
    for number in range(40):
        issuer = issuer.issue_authority(f"Authority {number}")
    issued = issuer.issue("site.example")
    replace(site.folder / "site.pem", issued.bundle.decode())
    wanted = ssl.PEM_cert_to_DER_cert(issued.pem.decode())
    site.balancer.until(lambda: site.shown("site.example") == wanted, "the new certificate")
    site.balancer.wait_converged()
    site.balancer.daemon.wait_event("proxy.reloaded", mark)  # the new worker answers before the reload is logged
    site.balancer.daemon.only_event("site_certificate.needs_reload", mark)
    (reason,) = site.balancer.daemon.only_event("proxy.reloaded", mark)["reasons"]
    assert "site.pem" in reason
