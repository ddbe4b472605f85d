"""The section `acme`, and what it asks of the section `tls`."""

import pytest

from rosterd.errors import SettingsError
from rosterd.settings import load

ON = "[acme]\nenabled = true\n"


def loaded(tmp_path, text):
    (file := tmp_path / "rosterd.toml").write_text(text)
    return load(file)


def test_one_variable_turns_https_on(monkeypatch):
    assert not load(None).tls.is_on
    monkeypatch.setenv("ROSTERD_ACME__ENABLED", "true")
    assert (load(None).tls.is_on, load(None).tls.bind) == (True, ":443")
    monkeypatch.setenv("ROSTERD_TLS__BIND", ":8443")
    assert (load(None).tls.is_on, load(None).tls.bind) == (True, ":8443")


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ('[acme]\nemail = "a@example.org"', "enabled is missing"),
        (f'{ON}email = "a@example.org, b@example.org"', "acme.email"),
        (f'{ON}directory = "http://ca.internal/dir"', "acme.directory"),
        (f'{ON}directory = "https://ca.internal:port/dir"', "acme.directory"),
        (f'{ON}resolvers = ["dns.example.org"]', "acme.resolvers"),
        (f'{ON}resolvers = ["192.0.2.1:0"]', "acme.resolvers"),
        (f'{ON}dns_zones = ["example.org"]', "dns_provider"),
        (f'{ON}dns_zones = ["*.example.org"]\ndns_hook = "/bin/true"', "acme.dns_zones"),
        (f'{ON}dns_hook = "/bin/true"', "dns_zones is missing"),
        (f'{ON}dns_zones = ["example.org"]\ndns_provider = "cloudflare"', "dns_token_file"),
        (f'{ON}dns_zones = ["example.org"]\ndns_provider = "top secret"', "acme.dns_provider"),
        (f'{ON}dns_zones = ["example.org"]\ndns_provider = "ddns"\ndns_hook = "/bin/true"', "exclude each other"),
        (f'{ON}eab_key_id = "id"', "eab_hmac_key"),
        (f'{ON}eab_key_id = "id"\neab_hmac_key = "top secret"', "acme.eab_hmac_key"),
        (f'{ON}eab_key_id = "id"\neab_hmac_key_file = "/absent"', "eab_hmac_key_file /absent"),
        (f'{ON}[tls]\nacme_challenge = "127.0.0.1:8402"', "remove acme_challenge"),
        (f'{ON}[tls]\ndefault_certificate = "a.pem"', "default_certificate"),
        (f'{ON}[tls]\nmin_version = "1.0"', "tls.min_version"),
        (f'{ON}[tls]\nbind = ":80"', "tls.bind"),
    ],
)
def test_mistake_is_named(tmp_path, text, named):
    with pytest.raises(SettingsError) as raised:
        loaded(tmp_path, text)
    (problem,) = raised.value.problems
    assert named in problem
    assert "top secret" not in problem
