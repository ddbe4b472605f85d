"""Reading a certificate file. The file is used as a whole or not at all."""

import random
import ssl
from contextlib import suppress

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rosterd.certificates.changes import BadCertificate
from rosterd.certificates.pem import read_certificate, stand_in
from testbed.authority import authority

ROOT = authority()
INTERMEDIATE = ROOT.issue_authority("Intermediate")
SITE = INTERMEDIATE.issue("www.example.org")
OTHER = INTERMEDIATE.issue("other.example.org")


def test_certificate_has_the_values_for_haproxy_and_for_display() -> None:
    found = read_certificate(SITE.bundle)
    assert found.names == ("www.example.org",)
    assert found.expires_at == SITE.certificate.not_valid_after_utc.timestamp()
    assert found.valid_from == SITE.certificate.not_valid_before_utc.timestamp()
    assert found.fingerprint == SITE.certificate.fingerprint(hashes.SHA1()).hex().upper()  # noqa: S303  HAProxy's
    assert found.chain_length == 2


def test_text_around_certificates_and_key_is_left_out() -> None:
    """An empty line would end a command to HAProxy, which then quotes the rest in its error."""
    found = read_certificate(
        b"\n# a remark\n\n" + SITE.key_pem.replace(b"\n", b"\r\n") + b"\n\n" + SITE.pem + SITE.chain
    )
    assert found == read_certificate(SITE.bundle)
    assert b"\n\n" not in found.pem
    assert read_certificate(found.pem) == found


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "no certificate"),
        (SITE.key_pem, "no certificate"),
        (SITE.pem[:200] + SITE.key_pem, "a certificate in it is damaged"),
        (SITE.key_pem + SITE.pem + SITE.chain[:200], "a certificate in it is damaged"),
        (SITE.der, "convert DER"),
        pytest.param(SITE.pem * 101, "101 certificates, the limit is 100", id="too many"),
        pytest.param(SITE.pem + b"-----BEGIN PRIVATE KEY-----" * 35000, "the key is damaged", id="no end"),
        (SITE.pem + SITE.chain, "no private key"),
        (SITE.pem + SITE.key_pem[:100], "the key is damaged, incomplete"),
        (SITE.pem + SITE.key_pem.replace(b"M", b"N"), "the key is damaged"),
        (SITE.pem + SITE.key_with_passphrase, "the key has a passphrase"),
        (SITE.pem + OTHER.key_pem, "the key is not that of its first certificate, CN=www.example.org"),
        (SITE.chain + SITE.pem + SITE.key_pem, "the key is not that of its first certificate, CN=Intermediate"),
        (SITE.pem + ROOT.pem + SITE.key_pem, "certificate 2, CN=Authority, has not issued the one before it"),
        (SITE.pem + INTERMEDIATE.pem + OTHER.pem + SITE.key_pem, "certificate 3, CN=other.example.org, has not issued"),
    ],
)
def test_file_with_parts_that_do_not_match_is_refused(content: bytes, reason: str) -> None:
    """The reason names the problem without quoting the key."""
    with pytest.raises(BadCertificate, match=reason) as refused:
        read_certificate(content)
    lines = [line for line in SITE.key_pem.decode().splitlines() if "PRIVATE KEY" not in line]
    assert not any(line in str(refused.value) for line in lines)


@pytest.mark.parametrize(
    "content",
    [
        SITE.bundle.decode().encode("utf-8-sig"),
        SITE.bundle.replace(b"\n", b"\r"),
        SITE.bundle.replace(b"\n", b" \n    "),
        SITE.bundle.replace(b"\n", b""),
    ],
    ids=["BOM", "CR", "indented", "one line"],
)
def test_file_is_read_as_editors_save_it(content: bytes) -> None:
    assert read_certificate(content) == read_certificate(SITE.bundle)


def test_file_in_utf16_gets_its_remedy() -> None:
    with pytest.raises(BadCertificate, match="save it as UTF-8"):
        read_certificate(SITE.bundle.decode().encode("utf-16"))


def test_damage_anywhere_raises_no_other_error() -> None:
    """Any other exception would end the reading of all files."""
    chance = random.Random(1)  # noqa: S311  seeded
    for _ in range(500):
        der = bytearray(SITE.der)
        der[chance.randrange(len(der))] = chance.randrange(256)
        with suppress(BadCertificate):
            assert read_certificate(ssl.DER_cert_to_PEM_cert(bytes(der)).encode() + SITE.key_pem).names


def test_rsa_key_that_cannot_sign_is_refused() -> None:
    key = rsa.generate_private_key(65537, 2048)
    issued, good = ROOT.issue("www.example.org", key=key), key.private_numbers()
    assert read_certificate(issued.bundle).names == ("www.example.org",)
    damaged = rsa.RSAPrivateNumbers(
        good.p, good.q, good.d - 2, good.dmp1 - 2, good.dmq1, good.iqmp, good.public_numbers
    )
    key = damaged.private_key(unsafe_skip_rsa_key_validation=True)
    with pytest.raises(BadCertificate, match="the key is damaged"):
        read_certificate(issued.pem + key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()))


def test_key_that_openssl_refuses_is_refused() -> None:
    """HAProxy would not start with it."""
    key = rsa.generate_private_key(65537, 1024)  # noqa: S505  the test needs a weak key
    with pytest.raises(BadCertificate, match=r"the key of CN=www.example.org has 1024 bits: use 2048"):
        read_certificate(ROOT.issue("www.example.org", key=key).bundle)


def test_private_key_is_not_in_the_text_form() -> None:
    """The value may appear in a log or a traceback."""
    found = read_certificate(SITE.bundle)
    assert "PRIVATE" not in repr(found)
    assert "BEGIN" not in repr(found)


def test_placeholder_certificate_has_no_site_name() -> None:
    found = stand_in()
    assert found == read_certificate(found.pem)
    assert found.names == ("no certificate yet",)
