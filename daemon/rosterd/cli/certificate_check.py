"""What `check` and `plan` say of the certificates for HTTPS.

They read the folder as the daemon does, and change nothing.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import suppress

from rosterd.api.certificates import SOON_S, day_of
from rosterd.certificates.admission import Admission
from rosterd.certificates.changes import Copies, CopyChange, Wanted, changes_of_haproxy, covers, file_of
from rosterd.certificates.copies import read_copies
from rosterd.certificates.folder import NOTHING_FOUND
from rosterd.certificates.runtime import loaded_certificates
from rosterd.paths import DEFAULT_CERTIFICATE
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import Settings


def certificate_warnings(loaded: Settings, found: Wanted) -> tuple[str, ...]:
    """Return warnings about the certificates that were found."""
    if not loaded.tls.is_on:
        return ()
    files, key = found.files, f"tls.certificates {loaded.tls.certificates}"
    if not files:
        return (f"{key}: {NOTHING_FOUND}",)
    soon = time.time() + SOON_S
    expiring = ((each.file, each.expires_at) for each in files if each.expires_at is not None)
    names = frozenset(name.lower() for each in files for name in each.names)
    return (
        *(f"{key}/{file}: the certificate expires on {day_of(at)}" for file, at in expiring if at < soon),
        *(f"services.hosts: no certificate has the name {host}" for host in _hosts(loaded) if not covers(names, host)),
    )


async def certificate_changes(loaded: Settings, socket: HAProxySocket) -> Mapping[str, CopyChange]:
    """Return what the running HAProxy lacks of the certificates, by the names of their files. Raises `ProxyError`."""
    if not loaded.tls.is_on:
        return {}
    running = await loaded_certificates(socket, loaded.proxy.tls_dir)
    if DEFAULT_CERTIFICATE not in running:
        return {}  # it has no HTTPS yet: the reload that begins it brings all of them
    copies: Copies = {}
    with suppress(PermissionError):  # only rosterd's group may read them; they count where a file has a mistake
        copies = read_copies(loaded.proxy.tls_dir)
    copies = (await Admission().survey(loaded.tls, copies)).copies
    changes = changes_of_haproxy(copies, running, ())
    return {file_of(path): change for path, change in changes.items() if path != DEFAULT_CERTIFICATE}


def _hosts(loaded: Settings) -> Iterator[str]:
    return (host.lower() for service in loaded.services for host in service.hosts)
