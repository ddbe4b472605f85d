"""The account key. It is all that the balancers behind one address share."""

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from josepy import b64, jwa
from josepy.errors import Error as JoseError
from josepy.jwk import JWK, JWKEC, JWKRSA

from rosterd.certificates.acme.dns_hook import problems_of
from rosterd.errors import AcmeError, SettingsError
from rosterd.settings.acme import AcmeSettings
from rosterd.system.files import MIB, decoded, not_utf8, read_regular, unreadable
from rosterd_node.shared import advice

_BY_CURVE = {"secp256r1": jwa.ES256, "secp384r1": jwa.ES384}
_MIN_RSA_BITS = 2048


@dataclass(frozen=True, slots=True)
class AccountKey:
    pem: bytes = field(repr=False)
    jwk: JWK = field(repr=False)
    algorithm: jwa.JWASignature

    @property
    def thumbprint(self) -> str:
        """The public digest (RFC 7638) with which anybody can answer the account's challenges."""
        return b64.b64encode(self.jwk.thumbprint()).decode()


def new_private_key() -> bytes:
    return _pem(ec.generate_private_key(ec.SECP256R1()))


def account_key_in(content: bytes, label: str) -> AccountKey:
    """Raises `AcmeError`, which never quotes the content."""
    try:
        text = decoded(content, "replace")
    except UnicodeDecodeError as error:
        raise AcmeError(f"{label}: {not_utf8(error)}, in PEM format") from None
    key = _certbot_key(text, label) if text.lstrip().startswith("{") else _pem_key(text, label)
    if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name in _BY_CURVE:
        return AccountKey(_pem(key), JWKEC(key=key), _BY_CURVE[key.curve.name])
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size >= _MIN_RSA_BITS:
        return AccountKey(_pem(key), JWKRSA(key=key), jwa.RS256)
    raise AcmeError(f"{label}: CAs refuse this kind of key: use P-256, P-384, or RSA from {_MIN_RSA_BITS} bits")


def _pem_key(text: str, label: str) -> PrivateKeyTypes:
    try:
        return load_pem_private_key(text.encode(), None)
    except TypeError:
        raise AcmeError(f"{label}: the key has a passphrase: remove it with openssl pkey") from None
    except ValueError, UnsupportedAlgorithm:
        remedy = f"use the output of `{advice.EXPORT_KEY}`, or certbot's private_key.json"
        raise AcmeError(f"{label}: has no private key in PEM format: {remedy}") from None


def _certbot_key(text: str, label: str) -> PrivateKeyTypes:
    """Read a JSON Web Key, which is what certbot stores."""
    try:
        jwk = JWK.json_loads(text)
        key = jwk.key._wrapped if isinstance(jwk, JWKRSA | JWKEC) else None  # noqa: SLF001  josepy has no other way
    except JoseError, ValueError, TypeError, LookupError, AttributeError, RecursionError:
        key = None
    if not isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
        raise AcmeError(f"{label}: this JSON has no private key: use private_key.json of certbot's account")
    return key


def read_account_key(path: Path, label: str) -> AccountKey:
    """Raises `AcmeError`."""
    try:
        return account_key_in(read_regular(path, MIB), label)
    except OSError as error:
        raise AcmeError(f"{label}: {unreadable(error)}") from None


def configured_key(path: Path) -> AccountKey:
    return read_account_key(path, f"acme.account_key_file {path}")


def check_files(settings: AcmeSettings) -> None:
    """Raise `SettingsError` with each file of the settings that cannot be used."""
    problems = []
    try:
        if settings.account_key_file is not None:
            configured_key(settings.account_key_file)
    except AcmeError as error:
        problems.append(str(error))
    try:
        if settings.ca_file is not None:
            read_regular(settings.ca_file)
            ssl.create_default_context(cafile=settings.ca_file)
    except ssl.SSLError:
        problems.append(f"acme.ca_file {settings.ca_file}: has no certificate in PEM format")
    except OSError as error:
        problems.append(f"acme.ca_file {settings.ca_file}: {unreadable(error)}")
    problems.extend(problems_of(settings))
    if problems:
        raise SettingsError(tuple(problems))


def _pem(key: PrivateKeyTypes) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
