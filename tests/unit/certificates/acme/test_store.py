"""The stored files and the account key."""

import json

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from josepy.jwk import JWKEC, JWKRSA

from rosterd.certificates.acme.account import account_key_in, check_files
from rosterd.certificates.acme.budget import Budget
from rosterd.certificates.acme.client import retry_after_s
from rosterd.certificates.acme.ledger import Backoff, Order, OrderLedger
from rosterd.certificates.acme.schedule import Issued
from rosterd.certificates.acme.store import Store
from rosterd.certificates.pem import read_certificate
from rosterd.errors import AcmeError, SettingsError
from rosterd.settings.acme import AcmeSettings
from testbed.authority import authority

NAME = "www.example.org"

LEDGER_1 = """{"version": 1, "directory": "https://ca/dir", "account": "digest",
"ca": {"failures": 1, "reason": "down", "own_until": 2.0, "asked_until": 3.0},
"backoffs": {"a.org": {"failures": 4, "reason": "dns", "own_until": 5.0, "asked_until": 6.0}},
"orders": {"b.org": {"url": "https://ca/1", "key": "KEY", "placed_at": 7.0, "poll_at": 8.0, "is_answered": true}},
"ordered_at": [9.0], "first_issued_at": {"c.org": 10.0}}"""


def test_format_1_opens_whole(tmp_path):
    site = authority().issue(NAME)
    (tmp_path / "acme/certificates").mkdir(parents=True)
    (tmp_path / "acme/ledger.json").write_text(LEDGER_1)
    heading = b'{"version": 1, "directory": "https://ca/dir", "obtained_at": 11.0}\n'
    (tmp_path / f"acme/certificates/{NAME}.pem").write_bytes(heading + site.bundle)
    orders = {"b.org": Order("https://ca/1", "KEY", 7, 8, is_answered=True)}
    backoffs = {"a.org": Backoff(4, "dns", 5, 6)}
    budgets = {"order_budget": Budget(1, 9), "domain_budgets": {"c.org": Budget(1, 10)}}
    ledger = OrderLedger("https://ca/dir", "digest", Backoff(1, "down", 2, 3), backoffs, orders, {}, **budgets)
    store, issued = Store(tmp_path), Issued(read_certificate(site.bundle), "https://ca/dir", 11)
    assert (store.ledger(), store.certificates()) == (ledger, {NAME: issued})
    store.save_ledger(ledger)
    store.save_certificate(NAME, issued)
    assert (store.ledger(), store.certificates()) == (ledger, {NAME: issued})


def test_each_ca_keeps_its_ledger_and_certificates(tmp_path):
    store = Store(tmp_path)
    real, staging = (
        Issued(read_certificate(authority().issue(NAME).bundle), url, 1) for url in ("https://a", "https://b")
    )
    ledger = OrderLedger(real.directory, backoffs={NAME: Backoff(1, "limit", 2, 3)})
    store.save_ledger(ledger)
    store.save_certificate(NAME, real)
    assert (store.switch_to(staging.directory, 0), store.certificates()) == (
        OrderLedger(staging.directory),
        {NAME: real},
    )
    store.save_certificate(NAME, staging)
    assert (store.switch_to(real.directory, 0), store.certificates()) == (ledger, {NAME: real})
    assert (store.switch_to(real.directory, 0), store.certificates()) == (ledger, {NAME: real})
    store.switch_to(staging.directory, staging.certificate.expires_at)
    assert (store.certificates(), list(tmp_path.glob("acme/other-cas/*/*.pem"))) == ({NAME: real}, [])


def test_key_may_come_from_certbot():
    for jwk in JWKRSA(key=rsa.generate_private_key(65537, 2048)), JWKEC(key=ec.generate_private_key(ec.SECP256R1())):
        key = account_key_in(jwk.json_dumps().encode(), "key")
        assert key.jwk.thumbprint() == jwk.thumbprint()
        assert load_pem_private_key(key.pem, None)
        secret = jwk.to_json()["d"]
        wrong = jwk.public_key().to_json(), {**jwk.to_json(), "kty": "oct", "k": secret}, {"kty": [], "d": secret}, {}
        for content in *map(json.dumps, wrong), jwk.json_dumps()[:-5], json.dumps({**jwk.to_json(), "d": 1}):
            with pytest.raises(AcmeError, match=r"private_key\.json") as raised:
                account_key_in(content.encode(), "key")
            assert secret not in str(raised.value)


@pytest.mark.parametrize("content", ["", "[]", LEDGER_1[:200], LEDGER_1.replace("7.0", '"KEY"'), '{"version": 2}'])
def test_unusable_ledger_is_reported_without_its_keys(tmp_path, content):
    (tmp_path / "acme").mkdir()
    (tmp_path / "acme/ledger.json").write_text(content)
    with pytest.raises(AcmeError, match=r"ledger\.json") as raised:
        Store(tmp_path).ledger()
    assert "KEY" not in str(raised.value)


def test_account_key_is_made_once_and_never_lost(tmp_path):
    store, other = Store(tmp_path), account_key_in(authority().key_pem, "other")
    first = store.account_key(None)
    assert Store(tmp_path).account_key(None).thumbprint == first.thumbprint
    assert store.replace_account_key(other).read_bytes() == first.pem
    assert (store.replace_account_key(other), store.account_key(None).thumbprint) == (None, other.thumbprint)
    store.key_file.write_text("damaged")
    with pytest.raises(AcmeError):
        store.account_key(None)
    assert store.key_file.read_text() == "damaged"


def test_key_may_come_from_windows_as_utf8():
    pem = authority().key_pem
    assert account_key_in(pem.decode().replace("\n", "\r\n").encode("utf-8-sig"), "key").pem == pem
    with pytest.raises(AcmeError, match="save it as UTF-8"):
        account_key_in(pem.decode().encode("utf-16"), "key")


def test_each_unusable_file_of_the_settings_is_named(tmp_path):
    weak = authority().issue(NAME, key=ec.generate_private_key(ec.SECP224R1()))
    for content in b"", weak.pem[:100], weak.key_pem, weak.key_with_passphrase:
        (file := tmp_path / "file").write_bytes(content)
        with pytest.raises(SettingsError, match=r"(?s)acme\.account_key_file.*acme\.ca_file"):
            check_files(AcmeSettings(enabled=True, account_key_file=file, ca_file=file))


@pytest.mark.parametrize(
    ("header", "delay_s"), [("120", 120), ("Thu, 01 Jan 1970 01:00:00 GMT", 3500), ("", 0), ("-1", 0), ("soon", 0)]
)
def test_retry_after(header, delay_s):
    assert retry_after_s(header, now=100) == delay_s
