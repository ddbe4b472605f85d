"""The section `acme`, and what it changes in the section `tls`."""

from __future__ import annotations

import re
from pathlib import Path
from typing import ClassVar, Final, Self
from urllib.parse import urlsplit

from pydantic import Field, SecretStr, ValidationInfo, ValidatorFunctionWrapHandler, field_validator, model_validator

from rosterd.settings.sections import TlsSettings, read_secret
from rosterd.values import FilePath, Section

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"

_EMAIL = re.compile(r"[^\s@,:<>?]+@[^\s@,:<>?]+\.[^\s@,:<>?]+")
_BASE64_URL = re.compile(r"[A-Za-z0-9_-]+={0,2}")


class AcmeSettings(Section):
    """Automatic certificates for the names in `hosts`, from an ACME certificate authority (CA)."""

    @field_validator(
        "email", "ca_file", "account_key_file", "eab_key_id", "eab_hmac_key_file", "eab_hmac_key", mode="before"
    )
    @classmethod
    def _empty_is_none(cls, value: object) -> object:
        return None if value == "" else value

    enabled: bool = Field(
        False,
        description="Serve HTTPS, and get and renew a certificate for each exact host name. This accepts the CA's "
        "terms of service",
    )
    email: str | None = Field(None, description="The contact address of the account")
    directory: str = Field(LETS_ENCRYPT, description="The URL of the CA's ACME directory")
    ca_file: FilePath | None = Field(
        None, description="A PEM file of the authorities by which `directory` is verified; if empty, the system's"
    )
    account_key_file: FilePath | None = Field(
        None,
        description="A PEM file with the account's private key, which all balancers behind one address share. If "
        "empty, a key is made in `proxy.state_dir`",
    )
    eab_key_id: str | None = Field(None, description="The key ID, for a CA that requires external account binding")
    eab_hmac_key_file: Path | None = Field(None, description="A file that contains the key, instead of eab_hmac_key")
    eab_hmac_key: SecretStr | None = Field(
        None, validate_default=True, description="The HMAC key of the external account, in base64url"
    )
    max_orders: int = Field(
        50,
        ge=1,
        description="Maximum number of orders of this balancer in 3 hours. A fifth of them is reserved for renewals",
    )
    max_new_names: int = Field(
        40,
        ge=1,
        description="Maximum number of names in one domain (the last two labels) that get their first certificate "
        "in 7 days",
    )

    @property
    def is_lets_encrypt(self) -> bool:
        """True also for its staging environment."""
        return (urlsplit(self.directory).hostname or "").rstrip(".").endswith(".letsencrypt.org")

    @field_validator("email")
    @classmethod
    def _one_address(cls, email: str | None) -> str | None:
        if email is not None and not _EMAIL.fullmatch(email):
            raise ValueError(f"{email[:80]!r} is not one address, such as admin@example.org")
        return email

    @field_validator("directory")
    @classmethod
    def _https_url(cls, url: str) -> str:
        if not re.fullmatch(r"https://[^\s/@]+(/\S*)?", url) or not urlsplit(url).hostname or urlsplit(url).port == 0:
            raise ValueError(f"is not an https URL without a user name: write one such as {LETS_ENCRYPT}")
        return url

    @field_validator("eab_hmac_key")
    @classmethod
    def _take_key_from_file(cls, key: SecretStr | None, info: ValidationInfo) -> SecretStr | None:
        if (file := info.data.get("eab_hmac_key_file")) is not None:
            if key is not None:
                raise ValueError("eab_hmac_key and eab_hmac_key_file exclude each other: remove one")
            key = read_secret("eab_hmac_key_file", file)
        if key is not None and not _BASE64_URL.fullmatch(key.get_secret_value()):
            raise ValueError("is not base64url: copy the key as the CA shows it, without quotes or blanks")
        return key

    @model_validator(mode="after")
    def _require_companions(self) -> Self:
        if self.model_fields_set and "enabled" not in self.model_fields_set:
            raise ValueError("enabled is missing: write enabled = true, which accepts the CA's terms of service")
        if (self.eab_key_id is None) != (self.eab_hmac_key is None):
            raise ValueError("external account binding needs both eab_key_id and eab_hmac_key: add the other one")
        return self


class TlsWithAcme(TlsSettings):
    """The section `tls` while ACME is enabled: HTTPS is on without a folder of certificates."""

    acme: ClassVar[bool] = True

    @model_validator(mode="after")
    def _refuse_keys_without_effect(self) -> Self:
        if self.acme_challenge is not None:
            raise ValueError(
                "with acme.enabled, HAProxy answers all challenges itself and forwards none: remove acme_challenge"
            )
        if self.default_certificate is not None and self.certificates is None:
            raise ValueError("default_certificate names a file in the folder `certificates`: set that too")
        return self


def tls_beside_acme(given: object, plain: ValidatorFunctionWrapHandler, info: ValidationInfo) -> object:
    """Validate the section `tls` by the rules that the section `acme`, which precedes it, calls for."""
    acme: AcmeSettings | None = info.data.get("acme")
    if acme is not None and not acme.enabled:  # an invalid section has its own error, and was meant to be enabled
        return plain(given)
    return TlsWithAcme.model_validate(
        given.model_dump(exclude_unset=True) if isinstance(given, TlsSettings) else given, context=info.context
    )
