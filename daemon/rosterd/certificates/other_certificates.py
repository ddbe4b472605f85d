"""Finds when the certificates expire that the template's own lines load, for `proxy.watch_all`.

HAProxy is asked, since a renewed file helps no client until it is loaded. But HAProxy 2.6 can crash if the description
of a certificate fills its buffer. So each file is read first, and a large certificate is judged by its file.
"""

import contextlib
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Final

from rosterd.certificates.changes import Certificate, CertificateFile
from rosterd.certificates.keeper import parse_loaded
from rosterd.errors import ProxyError
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.settings import ProxySettings
from rosterd.system.event_loop import pause
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.files import read_regular

TICK_S: Final = 2.0
ASK_EVERY_S: Final = 60.0
"""Without a reload, only a command on HAProxy's socket changes a certificate."""
MAX_ASKED_BYTES: Final = 4000
"""The size of a certificate as PEM, which leaves room for a `tune.bufsize` far below the default."""


class OtherCertificates:
    def __init__(
        self, proxy: Callable[[], ProxySettings], socket: HAProxySocket, haproxy: HAProxyState, referenced: FileTracker
    ) -> None:
        self.files: tuple[CertificateFile, ...] = ()
        self._proxy = proxy
        self._socket = socket
        self._haproxy = haproxy
        self._referenced = referenced
        self._reader = FileReader()
        self._on_disk: dict[str, Certificate] = {}
        """The files as they were when the present worker was first seen."""

    async def run(self) -> None:
        worker = 0
        due_at = 0.0
        while True:
            await pause(TICK_S)
            running = self._haproxy.running
            if not self._proxy().watch_all:
                self.files = ()
                worker = 0
            elif running is not None and (running.pid != worker or time.monotonic() >= due_at):
                if running.pid != worker:
                    self._on_disk.clear()
                with contextlib.suppress(ProxyError):  # the status reports that, and the last result stays
                    self.files = await self._poll()
                    worker = running.pid
                    due_at = time.monotonic() + ASK_EVERY_S

    async def _poll(self) -> tuple[CertificateFile, ...]:
        lines = (await self._socket.ask("show ssl cert")).splitlines()
        not_watched = ("#", "*", f"{self._proxy().tls_dir}/")  # headings, open transactions, and the keeper's
        names = [line for line in lines if line and not line.startswith(not_watched)]
        originals = {copy: name for name, copy in self._referenced.copies_in_use.items()}
        bases = {each.base for each in self._referenced.references.values()}
        files = []
        for name in names:
            expires_at = await self._expiry(name, bases)
            error = "rosterd cannot read a certificate of this name" if expires_at is None else ""
            files.append(CertificateFile(originals.get(name, name), expires_at=expires_at, error=error))
        return tuple(files)

    async def _expiry(self, name: str, bases: Iterable[Path]) -> float | None:
        found = self._on_disk.get(name)
        if found is None:
            with contextlib.suppress(FilesHang):
                found = await self._reader.run(partial(_read, name, bases))
        if found is None:
            return None
        self._on_disk[name] = found
        is_one_word = not any(character in name for character in " \t;\\")
        if len(found.pem) > MAX_ASKED_BYTES or not is_one_word:
            return found.expires_at
        return parse_loaded(await self._socket.ask(f"show ssl cert {name}")).expires_at or found.expires_at


def _read(name: str, bases: Iterable[Path]) -> Certificate | None:
    """Return the certificate in the file of this name, which may be relative to one of the `bases`."""
    from rosterd.certificates.pem import read_public_part  # noqa: PLC0415  its library is slow to import

    for base in (*sorted(bases), Path()):
        with contextlib.suppress(OSError):
            return read_public_part(read_regular(base / name))
    return None
