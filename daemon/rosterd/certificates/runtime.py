"""The certificates that HAProxy runs with: read and changed over its runtime socket.

Rules:

- HAProxy takes a file in two steps, `set` and `commit`. It has one such transaction at a time, so a failed one is
  aborted at once.
- A text that is sent is never part of an error. HAProxy's answers do not quote it either, since it has no empty line.

Source: HAProxy's management guide, "Unix Socket commands", 2.6 and 3.4; replies recorded from 2.6.12 and 3.4.7.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Mapping
from pathlib import Path

from rosterd.certificates.certificate import Certificate
from rosterd.certificates.changes import MARKER, CopyChange, Loaded, loaded_by_markers
from rosterd.paths import CERTIFICATES
from rosterd.proxy.socket import HAProxySocket

_FINGERPRINT = re.compile(r"^SHA1 FingerPrint: ([0-9A-F]{40})$", re.MULTILINE)
_SERIAL = re.compile(r"^Serial: ([0-9A-F]+)$", re.MULTILINE)
_EXPIRY = re.compile(r"^notAfter: (\w{3} +\d+ \d\d:\d\d:\d\d \d{4} GMT)$", re.MULTILINE)
_CHAIN, _LAST_LINE = "Chain Subject:", "OCSP Response Key:"
_INVALID = re.compile(r"unable to load|inconsistencies between")
_TOO_LONG = "it does not answer: the certificate with its chain is longer than a command may be (tune.bufsize)"


class CertificateRefused(Exception):
    """HAProxy has not changed a certificate. `is_invalid` says that the certificate itself is the reason."""

    def __init__(self, reply: str) -> None:
        """Take HAProxy's answer."""
        super().__init__(" ".join(reply.split()) or _TOO_LONG)
        self.is_invalid = bool(_INVALID.search(reply))


async def loaded_certificates(socket: HAProxySocket, directory: Path) -> Mapping[str, Loaded]:
    """Return what HAProxy has loaded from this directory, by paths below it. Raises `ProxyError`."""
    prefix = f"{directory}/"
    lines = (await socket.ask("show ssl cert")).splitlines()
    paths = [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]
    large = loaded_by_markers(paths)
    small = [path for path in paths if path not in large and not path.startswith(MARKER)]
    answers = await socket.ask_batch([f"show ssl cert {prefix}{path}" for path in small]) if small else ()
    return large | {path: _loaded(answer) for path, answer in zip(small, answers, strict=True)}


def require_small(old: Loaded | None, new: Certificate | None) -> None:
    """Raise `CertificateRefused` if this change needs a reload, and must not be sent to HAProxy."""
    if (old is not None and old.has_marker) or (new is not None and new.is_large):
        raise CertificateRefused("it is too large for the runtime API")


async def change_certificate(
    socket: HAProxySocket, directory: Path, path: str, change: CopyChange, certificate: Certificate | None
) -> None:
    """Have HAProxy add, replace or remove a certificate. Connections that are open keep the old one.

    Raises `CertificateRefused`, after which HAProxy has what it had before, or `ProxyError`.
    """
    file, folder = directory / path, directory / CERTIFICATES
    if change is CopyChange.REMOVE:
        await _ask(socket, f"del ssl crt-list {folder} {file}", "deleted in crtlist")
        await _ask(socket, f"del ssl cert {file}", "deleted!")
        return
    assert certificate is not None  # noqa: S101  only a removal has none
    if change is CopyChange.REPLACE:
        await _load(socket, file, certificate)
        return
    await _ask(socket, f"new ssl cert {file}", "New empty certificate store")
    try:
        await _load(socket, file, certificate)
        await _ask(socket, f"add ssl crt-list {folder} {file}", "Success!")
    except CertificateRefused:
        await socket.ask(f"del ssl cert {file}")
        raise


async def _load(socket: HAProxySocket, file: Path, certificate: Certificate) -> None:
    try:
        await _ask(socket, f"set ssl cert {file} <<\n{certificate.pem.decode('ascii')}", f"for certificate {file}!")
        await _ask(socket, f"commit ssl cert {file}", "Success!")
    except CertificateRefused:
        await socket.ask(f"abort ssl cert {file}")
        raise


async def _ask(socket: HAProxySocket, command: str, success: str) -> None:
    reply = await socket.ask(command)
    if success not in reply:
        raise CertificateRefused(reply)


def _loaded(answer: str) -> Loaded:
    serial, expiry, fingerprint = (each.search(answer) for each in (_SERIAL, _EXPIRY, _FINGERPRINT))
    return Loaded(
        serial=int(serial[1], 16) if serial else None,
        details=(fingerprint[1], answer.count(_CHAIN)) if fingerprint and _LAST_LINE in answer else None,
        expires_at=ssl.cert_time_to_seconds(expiry[1]) if expiry else None,
    )
