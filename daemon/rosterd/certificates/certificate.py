"""A certificate with its key, as a value, and what the status says of one. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TypeAlias

PLACEHOLDER_NAME = "no certificate yet"
"""The only name of the self-signed certificate with which HAProxy starts before there is a real one."""


class BadCertificate(Exception):
    """The reason why HAProxy cannot serve with a file. It never quotes the file, which has a key in it."""


class KeyMissing(BadCertificate):
    """A certificate without a key. `is_optional` if the file may be there for another purpose, as a CA's file is."""

    def __init__(self, *, is_optional: bool) -> None:
        super().__init__("it has no private key: put the key into the same file, or beside it as NAME.key")
        self.is_optional = is_optional


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate, its chain and its key, which fit together. Times are seconds since 1970.

    `fingerprint` is the one that HAProxy shows, `chain_length` the number of certificates between this one and its
    authority. HAProxy can have several certificates with the same names if `key_type` differs: clients choose.
    """

    names: tuple[str, ...]
    valid_from: float
    expires_at: float
    fingerprint: str
    chain_length: int
    pem: bytes = field(repr=False)
    key_type: str = ""
    serial: int = 0

    @property
    def is_large(self) -> bool:
        """True if it may not fit into HAProxy's buffer of 16 kB, as a command or as a response."""
        return len(self.pem) > 15_000 or sum(len(f"DNS:{name}, ") for name in self.names) > 12_000

    def is_valid_at(self, now: float) -> bool:
        """Judge the dates alone."""
        return self.valid_from <= now < self.expires_at


FileResult: TypeAlias = Certificate | BadCertificate
"""What a file is: a certificate, or the reason why it is none."""


@dataclass(frozen=True, slots=True)
class CertificateFile:
    """A file in the folder of certificates, and the certificate that HAProxy has for it.

    Without such a certificate, there are no names and no time. `error` says why the file itself is not in use, and is
    empty if it is.
    """

    file: str
    names: tuple[str, ...] = ()
    expires_at: float | None = None
    error: str = ""
