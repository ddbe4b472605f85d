"""The section `acme`, and what it changes in the section `tls`."""

import re
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import ClassVar, Final, Self
from urllib.parse import urlsplit

from pydantic import Field, SecretStr, ValidationInfo, ValidatorFunctionWrapHandler, field_validator, model_validator

from rosterd.settings.sections import TlsSettings, read_secret
from rosterd.values import FilePath, Section

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"

_EMAIL = re.compile(r"[^\s@,:<>?]+@[^\s@,:<>?]+\.[^\s@,:<>?]+")
_WITH_PORT = re.compile(r"((?P<ipv4>[0-9.]+)|\[(?P<ipv6>.+)\]):(?P<port>[0-9]{1,5})")
_ZONE = re.compile(r"([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.){0,10}[a-z]([a-z0-9-]{0,61}[a-z0-9])?")
_PROVIDER = re.compile(r"[a-z0-9_]{1,24}")
_MAX_PORT = 65535
_BASE64_URL = re.compile(r"[A-Za-z0-9_-]+={0,2}")


def resolver_endpoint(text: str) -> tuple[str, int]:
    """Return a resolver's address and port. Raises ValueError."""
    address, port = text, "53"
    if with_port := _WITH_PORT.fullmatch(text):
        address, port = with_port["ipv4"] or with_port["ipv6"], with_port["port"]
    with suppress(ValueError):
        if 0 < int(port) <= _MAX_PORT:
            return str(ip_address(address)), int(port)
    raise ValueError(f"{text[:80]!r} is not an IP address: write one such as 9.9.9.9, 10.0.0.2:5353 or [fd00::2]:5353")


class AcmeSettings(Section):
    """Automatic certificates for the names in `hosts`, from an ACME certificate authority (CA)."""

    @field_validator(
        *("email", "ca_file", "account_key_file", "eab_key_id", "eab_hmac_key_file", "eab_hmac_key"),
        *("dns_provider", "dns_token_file", "dns_options_file", "dns_hook"),
        mode="before",
    )
    @classmethod
    def _empty_is_none(cls, value: object) -> object:
        return None if value == "" else value

    enabled: bool = Field(
        False,
        description="Serve HTTPS, and get and renew a certificate for each host name. This accepts the CA's "
        "terms of service",
    )
    email: str | None = Field(None, description="The contact address of the account")
    directory: str = Field(LETS_ENCRYPT, description="The URL of the CA's ACME directory")
    ca_file: FilePath | None = Field(
        None, description="A PEM file of the authorities by which `directory` is verified; if empty, the system's"
    )
    account_key_file: FilePath | None = Field(
        None,
        description="A file with the account's private key, which all balancers behind one address share: PEM, or "
        "certbot's `private_key.json`. If empty, a key is made in `proxy.state_dir`",
    )
    eab_key_id: str | None = Field(None, description="The key ID, for a CA that requires external account binding")
    eab_hmac_key_file: Path | None = Field(None, description="A file that contains the key, instead of eab_hmac_key")
    eab_hmac_key: SecretStr | None = Field(
        None, validate_default=True, description="The HMAC key of the external account, in base64url"
    )
    max_orders: int = Field(
        50,
        ge=1,
        description="This balancer's budget of orders, which refills evenly within 3 hours. A fifth of it is reserved "
        "for renewals",
    )
    max_new_names: int = Field(
        40,
        ge=1,
        description="The budget of first certificates in one domain (the last two labels), which refills evenly "
        "within 7 days",
    )
    resolvers: tuple[str, ...] = Field(
        (),
        description="Addresses of the DNS resolvers that are asked for a name's address and a zone's servers, such as "
        "`9.9.9.9` or `10.0.0.2:5353`; if empty, those of /etc/resolv.conf",
    )
    dns_zones: tuple[str, ...] = Field(
        (),
        description="DNS zones, such as `example.org`, whose names are validated by DNS challenges. Their wildcards "
        "get certificates too",
    )
    dns_provider: str | None = Field(
        None, description="The provider of `dns_zones`, by its name in dns-lexicon, such as `cloudflare`"
    )
    dns_token_file: FilePath | None = Field(None, description="A file that contains the provider's API token")
    dns_options_file: FilePath | None = Field(
        None, description="A TOML file with further options or credentials of the provider, such as `auth_username`"
    )
    dns_hook: FilePath | None = Field(
        None, description="A program to use instead of `dns_provider`. It is run as `PROGRAM add|remove NAME VALUE`"
    )
    dns_wait_s: float = Field(
        300, gt=0, le=3000, description="Maximum time until the zone's authoritative servers have a challenge's record"
    )

    def zone_of(self, name: str) -> str:
        """Return the most specific of `dns_zones` that has a name; empty if the name is validated over HTTP."""
        zones = [zone for zone in self.dns_zones if name == zone or name.endswith(f".{zone}")]
        return max(zones, key=len, default="")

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

    @field_validator("dns_zones")
    @classmethod
    def _zones(cls, given: tuple[str, ...]) -> tuple[str, ...]:
        zones = tuple(each.lower().removesuffix(".") for each in given)
        for zone in zones:
            if not _ZONE.fullmatch(zone):
                raise ValueError(f"{zone[:80]!r} is not a zone: write one such as example.org, in ASCII and without *")
        return zones

    @field_validator("dns_provider")
    @classmethod
    def _provider_name(cls, name: str | None) -> str | None:
        if name is not None and not _PROVIDER.fullmatch(name):  # not quoted: it may be a token in the wrong key
            raise ValueError("is not a provider's name: write one in lower case, such as cloudflare")
        return name

    @field_validator("resolvers")
    @classmethod
    def _addresses(cls, resolvers: tuple[str, ...]) -> tuple[str, ...]:
        for each in resolvers:
            resolver_endpoint(each)
        return resolvers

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

    @model_validator(mode="after")
    def _require_one_dns_interface(self) -> Self:
        has_credentials = self.dns_token_file or self.dns_options_file
        if not self.dns_zones:
            if self.dns_provider or self.dns_hook or has_credentials:
                raise ValueError('dns_zones is missing: write the zones for DNS challenges, such as ["example.org"]')
        elif self.dns_provider and self.dns_hook:
            raise ValueError("dns_provider and dns_hook exclude each other: remove one")
        elif not (self.dns_provider or self.dns_hook):
            raise ValueError(
                'dns_zones needs a way to change them: add dns_provider = "cloudflare" or the like, or dns_hook'
            )
        elif self.dns_provider and not has_credentials:
            raise ValueError("dns_provider needs credentials: add dns_token_file, or dns_options_file")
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
