"""Chains of certificates for tests: an authority, intermediate authorities, and certificates of sites."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    KeySerializationEncryption,
    NoEncryption,
    PrivateFormat,
)
from cryptography.x509.oid import NameOID

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=True,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


@dataclass(frozen=True, slots=True)
class Issued:
    """A certificate, its key, and the certificates between it and its authority."""

    certificate: x509.Certificate
    key: Key
    issuers: tuple[x509.Certificate, ...] = ()

    @property
    def pem(self) -> bytes:
        """The certificate alone."""
        return self.certificate.public_bytes(Encoding.PEM)

    @property
    def der(self) -> bytes:
        """The certificate as clients get it."""
        return self.certificate.public_bytes(Encoding.DER)

    @property
    def chain(self) -> bytes:
        """The certificates between it and its authority, in order."""
        return b"".join(each.public_bytes(Encoding.PEM) for each in self.issuers)

    @property
    def key_pem(self) -> bytes:
        """The key."""
        return self._key_pem(NoEncryption())

    @property
    def key_with_passphrase(self) -> bytes:
        """The key, encrypted with a passphrase."""
        return self._key_pem(BestAvailableEncryption(b"secret"))

    @property
    def bundle(self) -> bytes:
        """All that HAProxy needs, in one file."""
        return self.pem + self.chain + self.key_pem

    def issue(
        self, name: str, days: tuple[float, float] = (-1, 30), key: Key | None = None, also: Iterable[str] = ()
    ) -> Issued:
        """Issue a certificate for a host name, and `also` for others, valid for these days from now."""
        return _issued(name, x509.SubjectAlternativeName(map(x509.DNSName, (name, *also))), self, days, key)

    def issue_authority(self, name: str, days: tuple[float, float] = (-1, 30)) -> Issued:
        """Issue a certificate that may issue others."""
        return _issued(name, x509.BasicConstraints(ca=True, path_length=None), self, days)

    def save_as_certbot(self, home: Path, name: str) -> None:
        """Write the next version into `archive/NAME`, and point the links of `live/NAME` to it, one by one."""
        live, archive = home / "live" / name, home / "archive" / name
        for folder in live, archive:
            folder.mkdir(parents=True, exist_ok=True)
        for folder in live, live.parent:
            (folder / "README").write_text("About these files.", encoding="ascii")
        version = len(list(archive.glob("cert*"))) + 1
        parts = {"cert": self.pem, "privkey": self.key_pem, "chain": self.chain, "fullchain": self.pem + self.chain}
        for part, content in parts.items():
            (archive / f"{part}{version}.pem").write_bytes(content)
            (live / f"{part}.pem").unlink(missing_ok=True)
            (live / f"{part}.pem").symlink_to(f"../../archive/{name}/{part}{version}.pem")

    def _key_pem(self, encryption: KeySerializationEncryption) -> bytes:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption)


def authority(name: str = "Authority") -> Issued:
    """Make an authority, which has issued its own certificate."""
    return _issued(name, x509.BasicConstraints(ca=True, path_length=None), None)


def _issued(
    name: str,
    extension: x509.ExtensionType,
    issuer: Issued | None,
    days: tuple[float, float] = (-1, 30),
    key: Key | None = None,
) -> Issued:
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    now = datetime.now(UTC)
    signer, is_authority = issuer.key if issuer else key, isinstance(extension, x509.BasicConstraints)
    # From Python 3.13 on, clients require the identifiers, and an authority's critical constraints and usage.
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.certificate.subject if issuer else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now + timedelta(days=days[0]))
        .not_valid_after(now + timedelta(days=days[1]))
        .add_extension(extension, critical=is_authority)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    if is_authority:
        builder = builder.add_extension(_SIGNS_CERTIFICATES, critical=True)
    made = builder.sign(signer, hashes.SHA256())
    return Issued(made, key, (issuer.certificate, *issuer.issuers) if issuer else ())
