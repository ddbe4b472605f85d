"""The folder in which an operator, or an ACME client, puts certificates.

An adapter: it reads files when its callers ask for it. They run it in a thread. docs/tls.md lists the layouts.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from rosterd.certificates.certificate import BadCertificate, Certificate, FileResult, KeyMissing
from rosterd.settings.values import FILE_NAME
from rosterd.system.regular_file import read_regular

MAX_SOURCES = 10_000
MAX_FILE_BYTES = 1024 * 1024

NOTHING_FOUND = "it has no certificate yet (NAME.pem, NAME.crt, or a folder of certbot), so HTTPS does not work"

_CERTBOT_CHAIN, _CERTBOT_KEY = "fullchain.pem", "privkey.pem"
_CERTBOT_FILES = frozenset({_CERTBOT_CHAIN, _CERTBOT_KEY, "cert.pem", "chain.pem"})
_LEGO_ISSUER = ".issuer.crt"


@dataclass(frozen=True, slots=True)
class Source:
    """The file of a certificate, and the files beside it that may have its key and its chain."""

    file: Path
    key: Path | None = None
    issuer: Path | None = None

    @property
    def paths(self) -> tuple[Path, ...]:
        """The files whose changes matter."""
        return tuple(path for path in (self.file, self.key, self.issuer) if path is not None)


def sources_in(folder: Path) -> dict[str, Source]:
    """Return the certificates of a folder, by the name of their file or subfolder. Raises OSError."""
    with os.scandir(folder) as entries:
        is_folder = {each.name: os.path.isdir(each) for each in entries if not each.name.startswith(".")}  # noqa: PTH112  it never raises
    found = dict(_in_files(folder, {name for name in is_folder if not is_folder[name]}))
    for name in filter(is_folder.get, is_folder):
        source = Source(folder / name / _CERTBOT_CHAIN, folder / name / _CERTBOT_KEY)
        if any(map(os.path.lexists, source.paths)):  # a renewal removes and creates one link after the other
            found[name] = source
    if len(found) > MAX_SOURCES:
        raise OSError(errno.EFBIG, f"it has {len(found)} certificates, the limit is {MAX_SOURCES}")
    return dict(sorted(found.items()))


def _in_files(folder: Path, names: set[str]) -> Iterator[tuple[str, Source]]:
    if _CERTBOT_CHAIN in names and _CERTBOT_KEY in names:
        yield _CERTBOT_CHAIN, Source(folder / _CERTBOT_CHAIN, folder / _CERTBOT_KEY)
        names -= _CERTBOT_FILES
    for name in names:
        stem, _, suffix = name.rpartition(".")
        # NAME.crt beside NAME.pem is the same certificate, and its key is often readable for root alone.
        if stem and (suffix == "pem" or (suffix == "crt" and f"{stem}.pem" not in names)):
            key = next((folder / each for each in (f"{name}.key", f"{stem}.key") if each in names), None)
            issuer = folder / f"{stem}{_LEGO_ISSUER}" if f"{stem}{_LEGO_ISSUER}" in names else None
            if not name.endswith(_LEGO_ISSUER):
                yield name, Source(folder / name, key, issuer)


def may_matter(path: Path) -> bool:
    """Return whether a file may be a part of a certificate. Others, such as those being written, are left out."""
    return path.suffix in {".pem", ".crt", ".key"} and not path.name.startswith(".")


def read_sources(sources: Mapping[str, Source]) -> dict[str, FileResult]:
    """Return each certificate, or the reason why it cannot be used."""
    return {name: _read(name, source) for name, source in sources.items()}


def certificate_in(content: bytes, key_file: bytes = b"", issuer_file: bytes = b"") -> Certificate:
    """Return the certificate of a file's content. Raises `BadCertificate`."""
    from rosterd.certificates.pem import read_certificate  # noqa: PLC0415  the import takes a moment

    return read_certificate(content, key_file, issuer_file)


def unreadable(error: Exception) -> str:
    """Return why a file or a folder cannot be read."""
    reason = f"cannot be read: {getattr(error, 'strerror', None) or error}"
    if isinstance(error, PermissionError):
        return f"{reason}: let rosterd's group read it, and enter the folders on its path and on that of a link"
    return reason


def stand_in() -> Certificate:
    """Return a certificate that no client trusts, with which HAProxy can start."""
    from rosterd.certificates import pem  # noqa: PLC0415  the import takes a moment

    return pem.stand_in()


def _read(name: str, source: Source) -> FileResult:
    if not FILE_NAME.fullmatch(name):
        return BadCertificate("its name cannot be a word of HAProxy's: use letters, digits and . _ - + @ *")
    try:
        content = _content(source.file, name)
        try:
            return certificate_in(content)
        except KeyMissing:
            if source.key is None:
                raise
        return certificate_in(content, _content(source.key, name), _content(source.issuer, name))
    except KeyMissing as error:
        return KeyMissing(is_optional=source.key is None and (error.is_optional or name.endswith(".crt")))
    except BadCertificate as error:
        return BadCertificate(str(error))  # without the traceback, whose frames hold the key


def _content(path: Path | None, name: str) -> bytes:
    if path is None:
        return b""
    subject = "it" if path.name == name else path.name
    try:
        if (size := path.stat().st_size) > MAX_FILE_BYTES:
            raise BadCertificate(
                f"{subject} has {size} bytes, the limit is 1 MiB: keep only certificate, chain and key"
            )
        return read_regular(path)
    except OSError as error:
        raise BadCertificate(f"{subject} {unreadable(error)}") from None
