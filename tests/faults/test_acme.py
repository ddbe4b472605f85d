"""Automatic certificates from a real CA, pebble, which fails in the ways that a public one does."""

import json
import signal
import stat
import threading
import time
from contextlib import suppress
from datetime import UTC, datetime
from urllib.request import urlopen

import pytest

from testbed.authority import authority
from testbed.balancer import ADMIN_PORT, replace, throughout
from tests.faults.acme_site import A, B, C, Site
from tests.faults.pebble import Pebble, problem
from tests.support.rules import BCRYPT

TOKEN = "T0ken-of_43_characters" + "x" * 21
CHALLENGE = f"/.well-known/acme-challenge/{TOKEN}"


@pytest.fixture
def ca(tmp_path):
    with Pebble(tmp_path) as pebble:
        yield pebble


def test_each_name_stands_alone(tmp_path, ca):
    ca.point_elsewhere(B)
    (folder := tmp_path / "files").mkdir()
    own = authority().issue("*.files.org")
    (folder / "own.pem").write_bytes(own.bundle)
    with Site(tmp_path / "site", ca, B, A, "www.files.org", "*.example.net", sticky="cookie") as site:
        site.change("tls", certificates=str(folder))
        site.start()
        site.wait_served(site.add_web())
        site.wait_state("valid", A)
        site.wait_state("failed", B)
        worker = site.known_worker
        assert (site.row("www.files.org")["state"], site.row("*.example.net")["state"]) == ("file", "skipped")
        assert ca.orders == 2

        secure = site.get_secure(A)
        assert (secure.status, secure.headers["strict-transport-security"]) == (200, "max-age=60")
        assert secure.headers["set-cookie"].endswith("; Secure")
        assert {site.get(host)[0] for host in (A, f"{A.upper()}.:80", "www.files.org")} == {301}
        assert site.get("THUMBPRINT")[0] == 200
        status, _, headers = site.get(B)
        assert (status, "Secure" in headers["set-cookie"]) == (200, False)
        assert site.shown(B) == own.der

        failed, logged = site.row(B), site.daemon.only_event("acme.order_failed")
        assert failed["reason"].startswith("connection: ")
        assert (logged["name"], logged["error"], logged["next_attempt"]) == (
            B,
            failed["reason"],
            failed["next_attempt_at"],
        )
        for command in ("status",), ("explain", f"https://{B}/"):
            done = site.daemon.command(*command)
            text = "".join(done.stdout.split())
            assert all("".join(failed[key].split()) in text for key in ("remedy", "next_attempt_at")), done
        with urlopen(f"http://{site.address}:{ADMIN_PORT}/", timeout=30) as page:
            html = page.read().decode()
        assert '<details class="service warn" data-key="nodes"' in html
        assert html.partition('id="services"')[0].count("/.well-known/acme-challenge/") == 1
        assert site.daemon.command("check").returncode == site.daemon.command("plan").returncode == 0

        ca.point_here(B)
        site.change("services", hosts=[A, B, C])
        site.wait_state("valid", B, C)
        assert [(site.get_secure(name).status, site.get(name)[0]) for name in (B, C)] == [(200, 301)] * 2
        assert site.known_worker == worker


def test_no_member_gets_a_challenge(tmp_path, ca):
    with Site(tmp_path / "site", ca, A) as site:
        site.settings["acme"] = {**ca.settings, "enabled": False}
        tls = site.settings.pop("tls")
        site.write_settings()
        site.start()
        site.wait_served(site.add_web())
        assert "x-backend-ip" in site.get(A, CHALLENGE)[2]

        site.settings["tls"] = tls
        site.change("acme", enabled=True)
        site.wait_state("valid", A)
        site.wait_converged()
        thumbprint = site.daemon.status()["acme"]["thumbprint"]
        assert site.daemon.end() == 0
        for host in A, "unknown.example.org":
            status, body, headers = site.get(host, f"{CHALLENGE}?query")
            assert (status, body, headers["content-type"]) == (200, f"{TOKEN}.{thumbprint}", "text/plain")
        for path in (
            "/.well-known/acme-challenge/short",
            f"{CHALLENGE}<script>",
            f"{CHALLENGE}/",
            f"/{CHALLENGE}",
            f"/api/..{CHALLENGE}",
            CHALLENGE.upper(),
            f"/%2ewell-known/%61cme-challenge/{TOKEN}",
            f"/%2Ewell-known//acme-challenge/{TOKEN}%zz",
            f"/.well-known\\acme-challenge\\{TOKEN}",
        ):
            status, body, headers = site.get("unknown.example.org", path)
            assert (status, TOKEN in body, "x-backend-ip" in headers) == (404, False, False), path
        assert site.get("unknown.example.org", "/.well-known/security.txt")[0] == 200


def test_no_rule_blocks_a_challenge(tmp_path, ca):
    ca.point_elsewhere(C)
    with Site(tmp_path / "site", ca, A, allow=["192.0.2.1"], maintenance=True, redirect_from=[B, C]) as site:
        site.start()
        site.wait_state("valid", A, B)
        assert site.get_secure(A).status == 403
        assert site.get_secure(B).headers["location"] == site.get(C)[2]["location"] == f"https://{A}/"
        stage = site.daemon.get(f"/v1/explain?node=https://{C}/")["stages"][0]
        assert (stage["holds"], C in stage["text"]) == (False, True)


def test_no_password_is_taken_without_tls(tmp_path, ca):
    ca.point_elsewhere(B)
    (users := tmp_path / "users").write_text(f"ada:{BCRYPT}\n")
    with Site(tmp_path / "site", ca, A, B, basic_auth_file=str(users)) as site:
        site.start()
        site.wait_state("valid", A)
        site.wait_state("failed", B)
        assert (site.get(A)[0], site.get(B)[0], site.get_secure(A).status) == (301, 301, 401)
        stages = site.daemon.get(f"/v1/explain?node=http://{B}/")["stages"]
        assert "tls.redirect" in [stage["setting"] for stage in stages]


def test_nothing_is_ordered_twice(tmp_path, ca):
    """The daemon is killed just before it can store the certificate; later, only the state directory is left."""
    with Site(tmp_path / "site", ca, A) as site:

        def kill_at_download(path, forward):
            if path.startswith("/certZ/"):
                ca.intercept = lambda _, forward: forward()
                site.daemon.process.send_signal(signal.SIGKILL)
            return forward()

        site.agent.start()
        ca.intercept = kill_at_download
        site.daemon.start()
        site.until(site.haproxy.config.exists, "the configuration file")
        site.haproxy.start()
        assert site.daemon.exit_code() == -signal.SIGKILL
        site.daemon.start()
        site.wait_state("valid", A)
        first = site.shown(A)

        assert site.daemon.end() == 0
        site.haproxy.stop()
        for path in (site.haproxy.config, *site.directory.glob("*.tls/*.*"), *site.directory.glob("*.tls/sites/*")):
            path.unlink()
        site.daemon.start()
        site.until(site.haproxy.config.exists, "the configuration file")
        assert site.daemon.end() == 0
        site.haproxy.start()
        assert (site.shown(A), site.get(A)[0]) == (first, 301)
        site.daemon.start()
        site.wait_state("valid", A)
        assert ca.orders == 1
        assert {stat.S_IMODE(each.stat().st_mode) for each in site.store.rglob("*") if each.is_file()} == {0o600}

        assert site.daemon.end() == 0
        replace(site.store / "ledger.json", '{"version": 2}')
        site.daemon.start()
        assert "format version 2" in site.daemon.wait_event("acme.suspended")["error"]
        assert (site.shown(A), (site.store / "ledger.json").read_text()) == (first, '{"version": 2}')


def test_a_failing_ca_is_left_alone(tmp_path, ca):
    asked, released = threading.Event(), threading.Event()

    def hang_then_limit(path, forward):
        if path != "/order-plz":
            return forward()
        asked.set()
        released.wait(60)
        return problem(429, "rateLimited", "too many new orders", Retry_After="1800")

    ca.intercept = hang_then_limit
    with Site(tmp_path / "site", ca, A, B) as site:
        site.start()
        assert asked.wait(60)
        site.wait_served(site.add_web())
        assert site.daemon.end() == 0
        site.daemon.start()
        released.set()
        site.wait_state("failed", A, B)
        row, requests = site.row(B), len(ca.requests)
        assert row["reason"] == "rateLimited: too many new orders"
        assert datetime.fromisoformat(row["next_attempt_at"]).timestamp() == pytest.approx(time.time() + 1800, abs=120)

        site.restart_daemon()
        site.wait_state("failed", B)
        assert site.daemon.command("acme", "retry").returncode == 0
        throughout(lambda: len(ca.requests) == requests and site.row(B) == row, 1.5, "the CA's delay")
        assert site.get(A)[0] == 200


def test_two_balancers_share_one_key(tmp_path, ca):
    with Site(tmp_path / "first", ca) as first, Site(tmp_path / "second", ca) as second:
        for site in first, second:
            site.start()
        second.agent.command("join", first.agent.gossip)
        ca.send_challenges_to(first, second)

        def differences():
            answer = first.daemon.get("/v1/balancers")
            known = [row for row in answer["balancers"] if row["acme_thumbprint"]]
            return [each["text"] for each in answer["differences"]] if len(known) == 2 else None

        assert "ACME thumbprint" in first.until(differences, "the difference of the keys")[0]
        key = first.daemon.command("acme", "export-key").stdout
        assert second.daemon.command("acme", "import-key", stdin=key).returncode == 0
        first.until(lambda: differences() == [], "equal keys")

        for site in first, second:
            site.change("services", hosts=[A, B, C])
        for site in first, second:
            site.wait_state("valid", A, B, C)
            assert site.get_secure(A).status == 503
        assert (ca.orders, first.shown(A) != second.shown(A)) == (6, True)


def test_renewals_need_no_reload(tmp_path):
    """The CA also requires an external account."""
    hmac_key = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"
    binding = {"externalAccountBindingRequired": True, "externalAccountMACKeys": {"kid-1": hmac_key}}
    with Pebble(tmp_path, certificateValidityPeriod=6, **binding) as ca, Site(tmp_path / "site", ca, A) as site:
        site.start()
        assert "eab_key_id" in site.daemon.wait_event("acme.ca_failed")["error"]
        site.change("acme", eab_key_id="kid-1", eab_hmac_key=hmac_key, email="admin@example.org")
        site.daemon.wait_event("site_certificates.changed")
        worker, seen = site.known_worker, set()
        site.until(lambda: seen.add(site.shown(A)) or len(seen) == 3, "two renewals")
        assert (site.known_worker, site.daemon.events("acme.order_failed")) == (worker, [])
        assert hmac_key not in site.daemon.log + json.dumps(site.daemon.status())


def test_declared_name_is_renewed_by_the_advice_of_the_ca(tmp_path, ca):
    """Debian 12's pebble has no renewal information, so the relay adds it."""
    start = int(time.time()) + 86400
    window = {key: datetime.fromtimestamp(at, UTC).isoformat() for key, at in (("start", start), ("end", start + 60))}

    def advise(path, forward):
        if path.startswith("/advice/"):
            return 200, {"Content-Type": "application/json"}, json.dumps({"suggestedWindow": window}).encode()
        status, headers, body = forward()
        if path == "/dir":
            body = json.dumps(json.loads(body) | {"renewalInfo": ca.settings["directory"][:-3] + "advice"}).encode()
        return status, headers, body

    def is_advised():
        with suppress(KeyError):
            return start <= datetime.fromisoformat(site.row(A)["next_attempt_at"]).timestamp() <= start + 60

    ca.intercept = advise
    with Site(tmp_path / "site", ca) as site:
        site.settings["declared"] = [{"hosts": ["*.example.org"]}]
        site.write_settings()
        site.start()
        site.add_web(role="shop", hosts=A)
        site.until(is_advised, "a renewal in the CA's window")
        site.wait_state("valid", A)
        site.until(lambda: site.get_secure(A).status == 200, "the declared site")


STANDALONE = """\
global
    description rosterd:{{ structure }}
    stats socket {{ proxy.runtime_socket }} level admin expose-fd listeners
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend traffic
    bind {{ proxy.http_bind }}
    bind {{ tls.bind }} ssl crt {{ tls.default_file }} crt {{ tls.folder }}
    default_backend nodes
backend nodes
{% for server in services[0].servers %}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} \
weight {{ 0 if server.state.value == "drain" else server.weight }} {{ "disabled" if server.state.value == "maint" }}
{% endfor %}
"""


def test_standalone_template_has_to_answer_challenges(tmp_path, ca):
    with Site(tmp_path / "site", ca, A) as site:
        site.edit_template(STANDALONE)
        site.start()
        remedy = '{% include "rosterd:acme" %}'
        assert remedy in site.daemon.wait_event("config.candidate_rejected")["error"]
        assert (site.row(A)["state"], ca.requests) == ("pending", [])
        site.edit_template(STANDALONE.replace("    default_backend", f"{remedy}\n    default_backend"))
        site.wait_state("valid", A)
