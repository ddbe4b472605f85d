"""The section `tls` of the settings."""

from __future__ import annotations

from typing import Literal, Self

from pydantic import Field, field_validator, model_validator

from rosterd.settings.base import Section
from rosterd.settings.values import FileName, FilePath, HostPort, PathWord, Word


class TlsSettings(Section):
    """HTTPS for the clients of HTTP services. Renewed, new and removed certificates need no reload."""

    @field_validator(
        "certificates", "default_certificate", "hsts_max_age_s", "client_ca_file", "acme_challenge", mode="before"
    )
    @classmethod
    def _empty_is_none(cls, value: object) -> object:
        return None if value == "" else value

    certificates: FilePath | None = Field(
        None,
        description="The folder of the certificates: `NAME.pem` or `NAME.crt` with the key inside or in `NAME.key`, "
        "certbot's `live`, or lego's `certificates`. If set, HAProxy serves HTTPS. HAProxy reads copies of the valid "
        "files, in a folder beside `proxy.config_file`",
    )
    default_certificate: FileName | None = Field(
        None,
        description="The file or subfolder in `certificates` for clients that request no host name, or one without a "
        "certificate. If empty, the first valid one by name, `*.pem` before others",
    )
    bind: Word = Field(":443", description="Addresses that accept HTTPS, [address]:port, separated by commas")
    min_version: Literal["1.2", "1.3"] = Field("1.2", description="Minimum version of TLS")
    redirect: bool = Field(
        True,
        description="Redirect the clients of `proxy.http_bind` to HTTPS, once there is a certificate; if false, they "
        "are served without TLS",
    )
    hsts_max_age_s: int | None = Field(
        None,
        ge=0,
        description="Time for which browsers that have seen the site use HTTPS only (`Strict-Transport-Security`), "
        "such as 31536000. 0 makes browsers forget it; without this key, HAProxy does not send the header",
    )
    http3: bool = Field(
        False,
        description="Serve HTTP/3 too, on the same ports over UDP, and announce it to browsers. An HAProxy without "
        "QUIC, such as Debian 12's, serves only HTTP/1.1 and HTTP/2",
    )
    client_ca_file: PathWord | None = Field(
        None,
        description="A PEM file of authorities. If set, each client needs a certificate of one of them. HAProxy reads "
        "the file at each reload",
    )
    acme_challenge: HostPort | None = Field(
        None,
        description="host:port of an ACME client, such as 127.0.0.1:8402. It gets the requests for "
        "`/.well-known/acme-challenge/`, with which an authority validates host names",
    )

    @property
    def is_on(self) -> bool:
        """True if HAProxy serves HTTPS."""
        return self.certificates is not None

    @model_validator(mode="after")
    def _ask_for_certificates(self) -> Self:
        if self.model_fields_set and "certificates" not in self.model_fields_set:
            raise ValueError("certificates is missing: it names the folder of PEM files, such as /etc/rosterd/tls")
        return self
