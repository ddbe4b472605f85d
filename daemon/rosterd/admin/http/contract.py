"""What the admin server and its client agree on. Loads no heavy library."""

import re
import ssl
from pathlib import Path

from rosterd.errors import SettingsError
from rosterd.system.files import read_text

MARK = "X-Rosterd-Version"
"""The header by which a response says that it is from rosterd."""

STREAM = "text/event-stream"

ALIVE_EVERY_S = 15.0
"""Interval of the comments that keep the event stream alive."""


_PEM = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


def certificate_in(certificate_file: Path) -> bytes:
    """Return the file's first certificate, the server's own, as DER. Raises SettingsError without one."""
    found = _PEM.search(text_of("tls_certificate_file", certificate_file))
    if found is None:
        raise SettingsError((f"admin.tls_certificate_file {certificate_file}: has no certificate in PEM format",))
    return ssl.PEM_cert_to_DER_cert(found[0])


def text_of(setting: str, file: Path) -> str:
    """Return the text of the file that a setting of [admin] names. Raises SettingsError if it cannot be read."""
    try:
        return read_text(file)
    except (OSError, UnicodeDecodeError) as error:
        reason = getattr(error, "strerror", None) or "it is not PEM"
        raise SettingsError(
            (f"admin.{setting} {file}: cannot be read: {reason}; it must exist and be readable by this user",)
        ) from error
