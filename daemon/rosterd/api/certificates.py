"""The certificates for HTTPS in `/v1/status`, and the words for them.

Pure. A certificate that is about to expire is a trouble in time to renew it by hand, if the ACME client does not.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rosterd.api.wording import Json, counted, duration
from rosterd.certificates.changes import CertificateFile

if TYPE_CHECKING:  # the command line shows the words, and loads little
    from rosterd.api import schema

MAX_FILES = 100
"""Maximum number of files that the status lists."""

MAX_HOST_NAMES = 20
"""Maximum number of names that it lists of each."""

SOON_S = 14 * 86400.0
URGENT_S = 3 * 86400.0
"""Time to the end of a certificate from which the status warns of it, and calls that urgent; as the alert rules do."""


def first_to_expire(files: Iterable[CertificateFile]) -> list[CertificateFile]:
    """Return the files with an error, and then the others in the order in which they expire; at most `MAX_FILES`."""
    return sorted(files, key=lambda each: (not each.error, each.expires_at or 0.0, each.file))[:MAX_FILES]


def certificates_answer(files: Sequence[CertificateFile], now: float) -> schema.Certificates:
    """Return what the status says of the files; `now` is in seconds since 1970."""
    return {"total": len(files), "files": [_row(each, now) for each in first_to_expire(files)]}


def certificates_line(status: Json) -> str:
    """Return how many certificates there are, and which expires first; empty without HTTPS."""
    found = status.get("certificates") or {"total": 0, "files": []}
    dated = [row for row in found["files"] if row["expires_in_s"] is not None]
    if not dated:
        return "none in use" if found["total"] else ""
    first = min(dated, key=lambda row: float(row["expires_in_s"]))
    return f"{counted(found['total'], 'file')}, {first['file']} {expiry(first)}"


def expiry(row: Json) -> str:
    """Return when a certificate expires, in words."""
    left_s = row["expires_in_s"]
    return f"expires in {duration(left_s)}" if left_s > 0 else f"expired on {row['expires_at'][:10]}"


def day_of(time: float) -> str:
    """Return the day of a time in seconds since 1970."""
    return _shown(time)[:10]


def _shown(time: float) -> str:
    return datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _row(file: CertificateFile, now: float) -> schema.Certificate:
    at = file.expires_at
    return {
        "file": file.file,
        "names": list(file.names[:MAX_HOST_NAMES]),
        "expires_at": None if at is None else _shown(at),
        "expires_in_s": None if at is None else round(at - now),
        "error": file.error,
    }
