"""The sections `admin` and `log` of the settings."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

from pydantic import Field, ValidationInfo, field_validator

from rosterd.paths import ADMIN_LISTEN, UNIX_PREFIX
from rosterd.settings.base import Section
from rosterd.settings.values import FilePath, Listen, PlainHostName, Word


class AdminSettings(Section):
    """The read-only HTTP interface."""

    @field_validator("socket_group", "tls_certificate_file", "tls_key_file", mode="before")
    @classmethod
    def _empty_is_none(cls, value: object) -> object:
        return None if value == "" else value

    listen: Listen = Field(ADMIN_LISTEN, description="host:port, or unix:PATH for a socket")
    hosts: tuple[PlainHostName, ...] = Field(
        (),
        description="Host names that requests may use, such as the name of a container; addresses, `localhost` and "
        "the name in listen are always accepted. A request with another `Host` gets 421, so that a web page cannot "
        "read the interface through a host name of its own (DNS rebinding)",
    )
    socket_group: Word | None = Field(
        None, description="The group that may use the unix socket; if empty, the daemon's own group"
    )
    tls_certificate_file: FilePath | None = Field(
        None,
        description="A PEM file with the certificate and its chain. If set, the interface accepts HTTPS only; use it "
        "if listen is not a loopback address. A renewed certificate is used within 10 s",
    )
    tls_key_file: FilePath | None = Field(
        None,
        description="A PEM file with the certificate's key, without a passphrase. Not needed if tls_certificate_file "
        "contains the key",
    )

    @field_validator("tls_certificate_file")
    @classmethod
    def _refuse_tls_on_a_unix_socket(cls, file: Path | None, info: ValidationInfo) -> Path | None:
        if file is not None and info.data.get("listen", "").startswith(UNIX_PREFIX):
            raise ValueError("listen is a unix socket, which has no TLS: leave this key out, or listen at host:port")
        return file

    @field_validator("tls_key_file")
    @classmethod
    def _refuse_key_without_certificate(cls, file: Path | None, info: ValidationInfo) -> Path | None:
        if file is not None and "tls_certificate_file" in info.data and info.data["tls_certificate_file"] is None:
            raise ValueError("there is no certificate for this key: name its file in tls_certificate_file")
        return file


class LogSettings(Section):
    """What the daemon logs, and in which format."""

    level: Literal["debug", "info", "warning", "error"] = Field(
        "info", description="Minimum level of the events that are written"
    )
    format: Literal["auto", "json", "console"] = Field(
        "auto", description="auto selects JSON, or console where standard error is a terminal"
    )
    event_names: Literal["auto", "current", "old"] = Field(
        "auto",
        description="Which name a [renamed event](upgrade.md#renamed) has in the log and in `/v1/events`. auto selects "
        "old if the settings use any old key, and otherwise current",
    )
