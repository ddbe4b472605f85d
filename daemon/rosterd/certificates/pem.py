"""Reading a PEM file with certificate, chain and key: the one place that decides whether they fit together.

Its library takes a moment to import, so this module is imported only where there are certificates.
"""

import binascii
import re
from datetime import UTC, datetime, timedelta
from itertools import pairwise

from cryptography import x509
from cryptography.exceptions import InternalError, InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes, PublicKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_der_private_key,
)
from cryptography.x509.oid import NameOID, PublicKeyAlgorithmOID

from rosterd.certificates.changes import PLACEHOLDER_NAME, BadCertificate, Certificate, KeyMissing
from rosterd.escaping import escaped

MAX_CERTIFICATES = 100
"""In one file. OpenSSL's clients verify no longer chain."""

# A body ends at the next boundary, so the time is linear even if no block is closed.
_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]{1,40})-----(.*?)(?=-----|\Z)(-----END \1-----)?", re.DOTALL)
_TRUSTED = b"TRUSTED CERTIFICATE"
_CERTIFICATE_LABELS = (b"CERTIFICATE", b"X509 CERTIFICATE", _TRUSTED)
_UNREADABLE_KEY = "the key is damaged, incomplete, or of an unknown kind"
_DAMAGED = (ValueError, TypeError, KeyError, UnsupportedAlgorithm, x509.InvalidVersion, x509.DuplicateExtension)

_PSS_IN_PKCS8 = re.compile(rb"\x30\x82..\x02\x01\x00\x30.\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", re.DOTALL)
"""The beginning of a key in PKCS#8 whose algorithm is RSASSA-PSS."""

_MIN_RSA_BITS = 2048
_MAX_RSA_BITS = 16384
_MIN_CURVE_BITS = 224
_STAND_IN_DAYS = 3650


def read_certificate(content: bytes, key_file: bytes = b"", issuer_file: bytes = b"") -> Certificate:
    """Return the certificate of a file. Raises `BadCertificate` if its parts are missing or do not fit together.

    The other two files count only if `content` has no key, or no chain. The dates are not judged: an expired
    certificate that HAProxy already has is still better than another one.
    """
    try:
        blocks = _blocks(content)
        certificates = _certificates_in(blocks)
        if not certificates:
            hint = "save it as UTF-8, or convert DER or PKCS#12 with openssl" if content.strip() else "it is empty"
            raise BadCertificate(f"it has no certificate in PEM format: {hint}")
        if len(certificates) == 1:
            certificates += (each for each in _certificates_in(_blocks(issuer_file)) if each != certificates[0])
        return _checked(certificates, _key_in(blocks + _blocks(key_file)))
    except (*_DAMAGED, x509.UnsupportedGeneralNameType):  # the library parses each field when it is first used
        raise BadCertificate("a certificate in it is damaged or incomplete") from None


def read_public_part(content: bytes) -> Certificate | None:
    """Return the first certificate of a file without its key and chain, unchecked; None if there is none."""
    try:
        first = _certificates_in(_blocks(content))[0]
        return _certificate([first], b"", ())
    except BadCertificate, IndexError, ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        return None


def own_expiry(content: bytes) -> float | None:
    """Return when a file's first certificate expires. None for a list of authorities, which may have expired ones."""
    try:
        first = _certificates_in(_blocks(content))[0]
        if b"PRIVATE KEY-----" not in content and _is_authority(first):
            return None
    except (BadCertificate, IndexError, *_DAMAGED, x509.UnsupportedGeneralNameType):
        return None
    return first.not_valid_after_utc.timestamp()


def _checked(certificates: list[x509.Certificate], key_der: bytes | None) -> Certificate:
    first = certificates[0]
    if key_der is None:
        raise KeyMissing(is_optional=_is_authority(first))
    key = _loaded(key_der)
    if _der(first.public_key()) != _der(key.public_key()):
        raise BadCertificate(f"the key is not that of its first certificate, {_subject(first)}")
    for number, (issued, issuer) in enumerate(pairwise(certificates), 2):
        if not _has_issued(issuer, issued):
            raise BadCertificate(
                f"certificate {number}, {_subject(issuer)}, has not issued the one before it, {_subject(issued)}: "
                "the certificate comes first, then those between it and its authority, each behind the one it issued"
            )
    _require_strength(certificates)
    _require_working(key)
    names = _names_of(first)
    if not names:
        raise BadCertificate("the certificate has no host name")
    return _certificate(certificates, _pss_pem(key_der) if _is_pss(first) else _key_pem(key), names)


def _is_pss(certificate: x509.Certificate) -> bool:
    return certificate.public_key_algorithm_oid == PublicKeyAlgorithmOID.RSASSA_PSS


def _key_pem(key: PrivateKeyTypes) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _pss_pem(der: bytes) -> bytes:
    """Return the key as it was given: the library would write a plain RSA key, which OpenSSL takes for another one."""
    if not _PSS_IN_PKCS8.match(der):
        raise BadCertificate("the certificate is for RSA-PSS, but the key is plain RSA: use the original key file")
    lines = (binascii.b2a_base64(der[at : at + 48]) for at in range(0, len(der), 48))
    return b"".join((b"-----BEGIN PRIVATE KEY-----\n", *lines, b"-----END PRIVATE KEY-----\n"))


def stand_in() -> Certificate:
    """Return a new certificate that no client trusts: HAProxy needs one to start, also before there is any."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, PLACEHOLDER_NAME)])
    now = datetime.now(UTC)
    made = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=_STAND_IN_DAYS))
        .sign(key, hashes.SHA256())
    )
    return _certificate([made], _key_pem(key), _names_of(made))


def _certificate(certificates: list[x509.Certificate], key_pem: bytes, names: tuple[str, ...]) -> Certificate:
    first = certificates[0]
    return Certificate(
        names=names,
        valid_from=first.not_valid_before_utc.timestamp(),
        expires_at=first.not_valid_after_utc.timestamp(),
        fingerprint=first.fingerprint(hashes.SHA1()).hex().upper(),  # noqa: S303  the one that HAProxy shows
        chain_length=len(certificates) - 1,
        # Written anew: an empty line would end the text in a command, and HAProxy would quote the rest in its answer.
        pem=b"".join((*(each.public_bytes(Encoding.PEM) for each in certificates), key_pem)),
        key_type="RSA-PSS" if _is_pss(first) else type(first.public_key()).__name__,
        serial=abs(first.serial_number),
    )


def _blocks(content: bytes) -> list[tuple[bytes, bytes]]:
    """Return the label and the body of each PEM block; the body of one without an end is empty."""
    return [(label, body if end else b"") for label, body, end in _BLOCK.findall(content)]


def _decoded(body: bytes) -> bytes:
    return binascii.a2b_base64(b"".join(body.replace(b"\xc2\xa0", b"").split()), strict_mode=True)


def _certificates_in(blocks: list[tuple[bytes, bytes]]) -> list[x509.Certificate]:
    bodies = [(label, body) for label, body in blocks if label in _CERTIFICATE_LABELS]
    if len(bodies) > MAX_CERTIFICATES:
        raise BadCertificate(f"it has {len(bodies)} certificates, the limit is {MAX_CERTIFICATES}: keep only the chain")
    ders = (_without_trust(_decoded(body)) if label == _TRUSTED else _decoded(body) for label, body in bodies)
    return [x509.load_der_x509_certificate(der) for der in ders]


def _without_trust(der: bytes) -> bytes:
    """Return the certificate without the trust settings that OpenSSL appends to it."""
    return der[: 4 + int.from_bytes(der[2:4])] if der.startswith(b"\x30\x82") else der


def _key_in(blocks: list[tuple[bytes, bytes]]) -> bytes | None:
    """Return the first private key, in DER."""
    for label, body in blocks:
        if not label.endswith(b"PRIVATE KEY"):
            continue
        if label.startswith(b"ENCRYPTED") or b"Proc-Type:" in body:
            raise BadCertificate("the key has a passphrase, and HAProxy cannot ask for it: remove it with openssl pkey")
        try:
            return _decoded(body)
        except ValueError:
            raise BadCertificate(_UNREADABLE_KEY) from None
    return None


def _loaded(der: bytes) -> PrivateKeyTypes:
    """No error has the library's own text, which could quote the key."""
    try:
        # The library's primality tests take up to seconds for each key; `_require_working` replaces them.
        return load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True)
    except (*_DAMAGED, InternalError):
        raise BadCertificate(_UNREADABLE_KEY) from None


def _require_working(key: PrivateKeyTypes) -> None:
    if isinstance(key, rsa.RSAPrivateKey):
        scheme = padding.PKCS1v15(), hashes.SHA256()
        try:
            key.public_key().verify(key.sign(b"test", *scheme), b"test", *scheme)
        except ValueError, InvalidSignature, InternalError:
            raise BadCertificate("the key is damaged: its signatures are not valid") from None


def _is_authority(certificate: x509.Certificate) -> bool:
    """True for a CA without host names: `openssl req -x509` marks the certificate of a site as a CA too."""
    values = [each.value for each in certificate.extensions]
    is_ca = any(isinstance(each, x509.BasicConstraints) and each.ca for each in values)
    return is_ca and not any(isinstance(each, x509.SubjectAlternativeName) for each in values)


def _der(key: PublicKeyTypes) -> bytes:
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def _has_issued(issuer: x509.Certificate, issued: x509.Certificate) -> bool:
    try:
        issued.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _require_strength(certificates: list[x509.Certificate]) -> None:
    """Raise `BadCertificate` for what OpenSSL refuses to serve with, since HAProxy would not start with it."""
    for certificate in certificates:
        key = certificate.public_key()
        algorithm = certificate.signature_hash_algorithm
        if isinstance(key, rsa.RSAPublicKey) and not _MIN_RSA_BITS <= key.key_size <= _MAX_RSA_BITS:
            raise BadCertificate(
                f"the key of {_subject(certificate)} has {key.key_size} bits: use {_MIN_RSA_BITS} to {_MAX_RSA_BITS}"
            )
        if isinstance(key, ec.EllipticCurvePublicKey) and key.key_size < _MIN_CURVE_BITS:
            raise BadCertificate(f"the key of {_subject(certificate)} is on the weak curve {key.curve.name}: use P-256")
        is_own = certificate.issuer == certificate.subject  # of an authority, whose signature is not checked
        if not is_own and isinstance(algorithm, hashes.SHA1 | hashes.MD5):
            raise BadCertificate(f"{_subject(certificate)} is signed by {algorithm.name}, which is broken")


def _names_of(certificate: x509.Certificate) -> tuple[str, ...]:
    """Return the host names and addresses that clients accept; of an old certificate without any, its common name."""
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        common = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        return tuple(escaped(str(each.value)) for each in common)
    names = found.get_values_for_type(x509.DNSName)
    addresses = found.get_values_for_type(x509.IPAddress)
    return tuple(escaped(str(each)) for each in (*names, *addresses))


def _subject(certificate: x509.Certificate) -> str:
    return escaped(certificate.subject.rfc4514_string()) or "without a subject"
