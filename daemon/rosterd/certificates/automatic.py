"""How automatic certificates join the operator's files, and the map through which HAProxy knows of them. Pure.

- A valid file takes precedence over an automatic certificate, which takes precedence over an expired file.
- HAProxy keeps a valid automatic certificate that is no longer offered, as when the store cannot be read, unless a
  wildcard has taken its place.
- The map has each name with a certificate, and the thumbprint for challenges. Names are looked up in lower case, so no
  client reaches the thumbprint's key by its Host header.
"""

import re
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from rosterd.certificates.changes import (
    BadCertificate,
    Certificate,
    CertificateFile,
    Copies,
    FileResult,
    Wanted,
    covers,
    file_of,
    path_of,
)
from rosterd.paths import DEFAULT_CERTIFICATE

THUMBPRINT: Final = "THUMBPRINT"

_PREFIX = "acme~"
"""No file of the operator can have such a name."""

_MAP_KEY = re.compile(r"[a-z0-9*._-]+|\[[0-9a-f:]+\]")


@dataclass(frozen=True, slots=True)
class Automatic:
    """The automatic certificates by name, and the account's thumbprint; that is empty while it is not known."""

    certificates: Mapping[str, Certificate] = field(default_factory=dict)
    thumbprint: str = ""
    not_everywhere: frozenset[str] = frozenset()
    """The names whose redirect to HTTPS should not begin yet, since another balancer may lack their certificate."""


def file_for(name: str) -> str:
    return f"{_PREFIX}{name}.pem"


def name_in(file: str) -> str:
    """Return the name that an automatic certificate's file is for; empty for a file of the operator."""
    return file.removeprefix(_PREFIX).removesuffix(".pem") if file.startswith(_PREFIX) else ""


def of_operator(copies: Copies) -> Copies:
    """Return the copies without the automatic certificates."""
    automatic = {each.fingerprint for path, each in copies.items() if name_in(file_of(path))}
    return {path: each for path, each in copies.items() if each.fingerprint not in automatic}


def with_automatic(files: Wanted, offered: Mapping[str, FileResult], copies: Copies, now: float) -> Wanted:
    """Add the `offered` certificates, by name, to what the operator's files call for; `copies` is what HAProxy has."""
    sites = {path: each for path, each in files.copies.items() if path != DEFAULT_CERTIFICATE}
    covered = {name.lower() for each in sites.values() if each.is_valid_at(now) for name in each.names}
    held = {name: each for path, each in copies.items() if (name := name_in(file_of(path))) and now < each.expires_at}
    fresh = {name: each for name, each in offered.items() if isinstance(each, Certificate)}
    valid = {name for name, each in fresh.items() if now < each.expires_at}
    usable = {name: each for name, each in held.items() if not covers(valid, name)} | fresh
    chosen = {name: usable[name] for name in sorted(usable) if not covers(covered, name)}
    rows = {name: CertificateFile(file_for(name), each.names, each.expires_at) for name, each in chosen.items()}
    for name, each in offered.items():
        if isinstance(each, BadCertificate):
            old = rows.get(name, CertificateFile(file_for(name)))
            rows[name] = CertificateFile(old.file, old.names, old.expires_at, str(each))

    result = {path: each for path, each in sites.items() if each.is_valid_at(now) or not _is_for_any(each, chosen)}
    result |= {path_of(file_for(name)): each for name, each in chosen.items()}
    # HAProxy also chooses the default certificate by its names, and before all others.
    default = files.copies.get(DEFAULT_CERTIFICATE) or copies.get(DEFAULT_CERTIFICATE)
    if chosen and (default is None or default not in sites.values() or not default.is_valid_at(now)):
        default = next((each for each in chosen.values() if now < each.expires_at), next(iter(chosen.values())))
    if default is not None:
        result[DEFAULT_CERTIFICATE] = default
    review_at = min((files.review_at, *(each.expires_at for each in chosen.values() if now < each.expires_at)))
    return Wanted(result, (*files.files, *rows.values()), review_at)


def _is_for_any(certificate: Certificate, names: Mapping[str, object]) -> bool:
    """An expired wildcard may stay, since HAProxy prefers an exact name."""
    return any(covers(names, name) for name in certificate.names)


def map_entries(copies: Copies, thumbprint: str, not_redirected: Container[str] = ()) -> dict[str, str]:
    """Return the map for these copies. An expired certificate counts: its clients must not fall back to plain HTTP."""
    names = (name.lower() for each in copies.values() for name in each.names)
    keys = (f"[{name}]" if ":" in name else name for name in names if name not in not_redirected)
    entries = dict.fromkeys(sorted(filter(_MAP_KEY.fullmatch, keys)), "1")
    return {THUMBPRINT: thumbprint, **entries} if thumbprint else entries


def map_commands(path: str, loaded: Mapping[str, str], entries: Mapping[str, str]) -> Iterator[str]:
    for key, value in entries.items():
        if loaded.get(key) != value:
            yield f"{'set' if key in loaded else 'add'} map {path} {key} {value}"
    yield from (f"del map {path} {key}" for key in loaded if key not in entries)
