"""The certificates that HAProxy should serve, and the changes that lead there. Pure.

- An unusable file changes nothing: the certificate that HAProxy has for it stays.
- A new certificate has to be valid now. One that expires in use stays until a valid one has any of its hosts. HAProxy
  ignores dates: it prefers an exact name to a wildcard, ECDSA to RSA, and what it loaded first.
- So HAProxy gets none that another file has superseded: one with all of its names, the same key type and a later start.
- Clients that request an unknown name, or none, get a copy of one of the certificates. It has its own path, since
  HAProxy cannot remove its default certificate while it runs.
- HAProxy 2.6 can crash when it is sent a large certificate, or asked to show one. Such a certificate changes by a
  reload, and has a second copy, its marker, whose name in HAProxy's list says which one is loaded.
"""

from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import Enum
from hashlib import blake2b
from typing import TypeAlias

from rosterd.paths import CERTIFICATES, DEFAULT_CERTIFICATE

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
        return self.valid_from <= now < self.expires_at


FileResult: TypeAlias = Certificate | BadCertificate
"""A file's certificate, or the reason why it has none."""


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


Copies = Mapping[str, Certificate]
"""HAProxy's copies of the certificates, by their paths below its directory."""


@dataclass(frozen=True, slots=True)
class Loaded:
    """A certificate that HAProxy runs with, as far as HAProxy shows it.

    HAProxy cuts its response at one buffer, and the names come before fingerprint and chain. So `details` is None for
    a large certificate that it has loaded without a marker, as from an earlier release.
    """

    serial: int | None
    details: tuple[str, int] | None
    """The fingerprint, and the length of the chain."""
    expires_at: float | None = field(default=None, compare=False)
    has_marker: bool = False

    def matches(self, certificate: Certificate) -> bool:
        """Return whether HAProxy shows no difference to this certificate."""
        details = certificate.fingerprint, certificate.chain_length
        return self.serial == certificate.serial if self.details is None else self.details == details


class CopyChange(Enum):
    ADD = "add"
    REPLACE = "replace"
    REMOVE = "remove"


@dataclass(frozen=True, slots=True)
class Wanted:
    """The copies that HAProxy should have, and the status of each file."""

    copies: Copies
    files: tuple[CertificateFile, ...]
    review_at: float = float("inf")
    """The next time at which a certificate expires or becomes valid."""


def path_of(file: str) -> str:
    """Return the path of the copy of a file. HAProxy gives other endings a meaning: it cannot `set` a `*.crt`."""
    return f"{CERTIFICATES}/{file}{'' if file.endswith('.pem') else '~pem'}"


def file_of(path: str) -> str:
    return path.rpartition("/")[2].removesuffix("~pem")


MARKER = f"{CERTIFICATES}/~"
"""The beginning of the path of each marker. No file of the operator can have such a name."""


def marker_of(path: str, certificate: Certificate) -> str:
    return f"{_marker_key(path)}~{certificate.fingerprint}~{certificate.chain_length}~{certificate.expires_at:.0f}"


def loaded_by_markers(paths: Collection[str]) -> dict[str, Loaded]:
    """Return the large certificates that the markers among these paths identify."""
    found: dict[str, Loaded] = {}
    for path in paths:
        if path.startswith(MARKER) and path.count("~") == 4:
            key, fingerprint, chain_length, expires_at = path.rsplit("~", 3)
            found[key] = Loaded(None, (fingerprint, int(chain_length)), float(expires_at), has_marker=True)
    return {path: found[key] for path in paths if (key := _marker_key(path)) in found} if found else {}


def _marker_key(path: str) -> str:
    return MARKER + blake2b(path.encode(), digest_size=8).hexdigest()  # the name itself could be too long


def wanted(found: Mapping[str, FileResult], copies: Copies, default: str | None, now: float) -> Wanted:
    """Return what HAProxy should have.

    `found` has what each file is, `copies` what HAProxy has, `default` is the file for unknown names, and `now` is in
    seconds since 1970.
    """
    known = {file: each for file, each in found.items() if isinstance(each, Certificate)}
    errors = {file: _date_error(known[file], now) if file in known else str(each) for file, each in found.items()}
    chosen = {file: each for file, each in known.items() if not errors[file]}
    chosen |= {file: copies[path_of(file)] for file in found if errors[file] and path_of(file) in copies}
    valid = {file: each for file, each in chosen.items() if each.is_valid_at(now)}
    replaced = _replaced(known | chosen, valid, now)
    names = {name.lower() for each in valid.values() for name in each.names}
    wildcards = set(map(wildcard_of, names))
    in_use = {
        file: chosen[file]
        # An expired certificate is the default only if no other is left. *.pem were the only files in early releases.
        for file in sorted(chosen, key=lambda file: (file not in valid, not file.endswith(".pem"), file))
        if file not in replaced and (file in valid or not _competes(chosen[file], names, wildcards))
    }
    rows: list[CertificateFile] = []
    for file, new in sorted(found.items()):
        if certificate := in_use.get(file):
            error = "" if certificate == new else errors[file]
            rows.append(CertificateFile(file, certificate.names, certificate.expires_at, error))
        elif not (file in replaced and file in known) and not (
            in_use and isinstance(new, KeyMissing) and new.is_optional
        ):
            rows.append(CertificateFile(file, error=errors[file]))
    if default is not None and default not in found:
        rows.append(CertificateFile(default, error="there is no such file, and tls.default_certificate names it"))
    result = {path_of(file): certificate for file, certificate in in_use.items()}
    named = replaced.get(default or "", default or "")
    if in_use:
        result[DEFAULT_CERTIFICATE] = in_use.get(named) or next(iter(in_use.values()))
    else:  # a folder with nothing but errors, such as the wrong one, removes no certificate
        result = {path: each for path, each in copies.items() if found or path == DEFAULT_CERTIFICATE}
    times = (time for each in (*known.values(), *chosen.values()) for time in (each.valid_from, each.expires_at))
    return Wanted(result, tuple(rows), min((time for time in times if time > now), default=float("inf")))


def covers(names: Container[str], host: str) -> bool:
    """Return whether one of these names, in lower case, is for a host; a wildcard stands for a single label."""
    return host.lower() in names or wildcard_of(host) in names


def wildcard_of(host: str) -> str:
    return f"*.{host.lower().partition('.')[2]}"


def _competes(certificate: Certificate, names: Container[str], wildcards: Container[str]) -> bool:
    """Return whether a certificate shares a host with these names; `wildcards` are those that would cover them."""
    return any(covers(names, name) or name.lower() in wildcards for name in certificate.names)


def _replaced(known: Mapping[str, Certificate], valid: Mapping[str, Certificate], now: float) -> Mapping[str, str]:
    """Return the files that others have replaced, each with the newest of those."""
    by_name: dict[str, list[str]] = {}
    for file, certificate in valid.items():
        for name in certificate.names:
            by_name.setdefault(name.lower(), []).append(file)
    found: dict[str, str] = {}
    for file, old in known.items():
        name = old.names[0].lower()
        if old.is_valid_at(now):
            others = [other for other in by_name.get(name, ()) if _replaces(valid[other], old)]
        elif all(covers(by_name, each) for each in old.names):
            others = by_name.get(name) or by_name[wildcard_of(name)]
        else:
            continue
        if others:
            found[file] = max(others, key=lambda other: _age(valid[other]))
    return found


def _replaces(new: Certificate, old: Certificate) -> bool:
    if new.key_type != old.key_type or _age(new) <= _age(old):
        return False
    return set(map(str.lower, new.names)).issuperset(map(str.lower, old.names))


def _age(certificate: Certificate) -> tuple[float, float]:
    return certificate.valid_from, certificate.expires_at


def changes_of_copies(wanted: Copies, copies: Copies) -> Mapping[str, CopyChange]:
    found = {
        path: CopyChange.REPLACE if path in copies else CopyChange.ADD
        for path in wanted
        if wanted[path] != copies.get(path)
    }
    return found | dict.fromkeys(sorted(copies.keys() - wanted.keys()), CopyChange.REMOVE)


def hidden_changes(old: Copies, new: Copies) -> frozenset[str]:
    """Return the copies that have changed in a part that HAProxy may not show, such as the chain."""
    both = ((path, old[path], certificate) for path, certificate in new.items() if path in old)
    return frozenset(path for path, before, after in both if before != after and before.serial == after.serial)


def changes_of_haproxy(
    copies: Copies, loaded: Mapping[str, Loaded], hidden: Collection[str]
) -> Mapping[str, CopyChange]:
    """Return what HAProxy has to change to run with the copies; `hidden` are changes that it cannot show."""
    found: dict[str, CopyChange] = {}
    for path, certificate in copies.items():
        if path not in loaded:
            found[path] = CopyChange.ADD
        elif path in hidden or not loaded[path].matches(certificate):
            found[path] = CopyChange.REPLACE
    return found | dict.fromkeys(sorted(loaded.keys() - copies.keys()), CopyChange.REMOVE)


def _date_error(certificate: Certificate, now: float) -> str:
    if certificate.expires_at <= now:
        return f"the certificate expired on {_date(certificate.expires_at)}"
    if certificate.valid_from > now:
        return f"the certificate is not valid before {_date(certificate.valid_from)}"
    return ""


def utc_time(time: float) -> str:
    return datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _date(time: float) -> str:
    return datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%d %H:%M UTC")
