"""`rosterd check` validates settings and template before either is in place, also without the secrets."""

import pytest

from testbed.balancer import Balancer
from testbed.shipped import OUTLINE
from tests.support.own_file import PLAIN, backend, findings_in


@pytest.fixture
def balancer(tmp_path):
    """Only its files are used."""
    with Balancer(tmp_path) as made:
        yield made


def test_new_backend_passes_only_as_a_pair(balancer, tmp_path):
    (stage := tmp_path / "stage").mkdir()
    (stage / "api.j2").write_text(backend("api"))
    (template := stage / "new.j2").write_text(PLAIN + '{% include "api.j2" %}\n')
    balancer.edit_template(PLAIN)
    assert balancer.daemon.command("check", "--template", str(template)).returncode == 4
    balancer.write_settings({"services": [{"name": "nodes"}, {"name": "api", "match": {"role": "api"}}]})
    assert balancer.daemon.command("check").returncode == 4
    done = balancer.daemon.command("check", "--template", str(template))
    assert (done.returncode, str(template) in done.stdout) == (0, True), done.stderr


def test_each_missing_secret_gets_a_stand_in(balancer):
    acme = {"enabled": True, "eab_key_id": "a", "eab_hmac_key_file": "/absent/eab", "account_key_file": "/absent/acme"}
    acme |= {"dns_zones": ["a.org"], "dns_provider": "cloudflare", "dns_token_file": "/absent/token"}
    service = {"name": "nodes", "hosts": ["a.org"], "basic_auth_file": "/absent/users"}
    balancer.write_settings(
        {
            "proxy": {"unrouted": "not_found"},
            "serf": {"auth_key_file": "/absent/rpc"},
            "acme": acme | {"dns_options_file": "/absent/options"},
            "tls": {"certificates": "/absent/folder", "default_certificate": "a.pem"},
            "admin": {"tls_certificate_file": "/absent/admin.crt", "tls_key_file": "/absent/admin.key"},
            "notify": {"urls_file": "/absent/urls", "heartbeat_url_file": "/absent/heartbeat"},
            "services": [service | {"server_tls": {"certificate_file": "/absent/client.pem"}}],
        }
    )
    balancer.edit_template(f"{OUTLINE}\n")
    assert balancer.daemon.command("check").returncode == 3
    done = balancer.daemon.command("check", "--without-secrets", "--fail-on-warning")
    assert (done.returncode, done.stdout.count("[missing-secret]")) == (0, 12), done.stdout + done.stderr


def test_stand_in_hides_no_mistake(balancer, tmp_path):
    bind = "frontend secure\nbind :8443 ssl crt {}\n".format
    balancer.edit_template(PLAIN + bind("/absent/site.pem"))
    found = findings_in(balancer.daemon.command("check", "--without-secrets", "--json"))
    assert ("missing-secret" in found, "haproxy-refuses" in found) == (True, False)
    (tmp_path / "broken.pem").write_text("no certificate")
    for mistake in (bind(tmp_path / "broken.pem"), bind("/absent/site.pem nonsense")):
        balancer.edit_template(PLAIN + mistake)
        assert balancer.daemon.command("check", "--without-secrets").returncode == 6
