"""The certificate of the admin interface. `rosterd check` reads it too, without loading the HTTP server.

An unusable certificate stops the daemon from starting. A renewed one is used within `RENEWAL_S`; if it is unusable,
that is logged once and it is read again, since its permissions may be corrected a moment later.
"""

import ssl
from pathlib import Path

import structlog

from rosterd.admin.http.contract import text_of
from rosterd.errors import SettingsError
from rosterd.settings import AdminSettings
from rosterd.system.event_loop import pause
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.files import Stamp, stamp_of

log = structlog.get_logger(__name__)

RENEWAL_S = 10.0
"""Interval at which the certificate files are checked for changes."""


class ListenerCertificate:
    """The certificate that new connections get."""

    def __init__(self, certificate_file: Path, key_file: Path | None) -> None:
        """Read the files; the key may be in the certificate's. Raises SettingsError if they cannot be used."""
        self._files = (certificate_file, key_file)
        self._stamps = self._stamps_now()
        self.context = self._read()

    async def follow(self, interval_s: float = RENEWAL_S) -> None:
        """Use a renewed certificate once its files fit together. Runs until it is cancelled."""
        reader = FileReader()
        last_error = ""
        while True:
            await pause(interval_s)
            try:
                stamps = await reader.run(self._stamps_now)
                if stamps == self._stamps:
                    continue
                self.context = await reader.run(self._read)
                self._stamps = stamps
            except (FilesHang, SettingsError) as error:
                if str(error) != last_error:
                    log.warning(
                        "certificate.rejected", error=str(error), effect="the previous certificate stays in use"
                    )
                last_error = str(error)
            else:
                last_error = ""
                log.info("certificate.renewed", file=str(self._files[0]))

    def _stamps_now(self) -> tuple[Stamp, ...]:
        return tuple(stamp_of(file) for file in self._files if file is not None)

    def _read(self) -> ssl.SSLContext:
        certificate, key = self._files
        text_of("tls_certificate_file", certificate)
        if key is not None:
            text_of("tls_key_file", key)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        try:
            context.load_cert_chain(certificate, key, password=str)  # without one, OpenSSL asks on the terminal
        except (OSError, ValueError) as error:
            reason = getattr(error, "reason", None) or error
            problem = (
                f"admin.tls_certificate_file {certificate}: does not work with the key in {key or 'the same file'} "
                f"({reason}): each has to be PEM, and the key the certificate's own, without a passphrase; a key in a "
                "file of its own is named in admin.tls_key_file"
            )
            raise SettingsError((problem,)) from error
        return context


def certificate_of(admin: AdminSettings) -> ListenerCertificate | None:
    """Return the certificate that the settings name, None without one. Raises SettingsError if it cannot be used."""
    if admin.tls_certificate_file is None:
        return None
    return ListenerCertificate(admin.tls_certificate_file, admin.tls_key_file)
