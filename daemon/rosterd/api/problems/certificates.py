"""Finds the problems of certificates: the automatic ones, and those in files."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rosterd.api import acme_wording
from rosterd.api.problems import kinds
from rosterd.api.problems.kinds import Kind, Problem

if TYPE_CHECKING:
    from rosterd.api import schema

SOON_S = 14 * 86400.0
URGENT_S = 3 * 86400.0
"""A certificate that expires within these times is a note, or a warning; the alert rules use the same times."""


def of_acme(status: schema.Facts) -> Iterator[Problem]:
    acme = status["acme"]
    if acme is None:
        return
    if acme["error"]:
        yield Problem(kinds.ACME, "", f"nothing is ordered or renewed: {acme['error']}")
    if offset_s := acme["clock_offset_s"]:
        direction = "ahead of" if offset_s > 0 else "behind"
        text = f"this machine's clock is {abs(offset_s) // 60} minutes {direction} the CA's: set it by NTP"
        yield Problem(kinds.ACME_NOTE, "clock", text)
    for row in acme["names"]:
        if row["state"] == "overdue":
            yield Problem(kinds.ACME, row["name"], acme_wording.sentence(row))
        elif row["state"] == "failed" and not acme["error"]:
            yield Problem(kinds.ACME_NOTE, row["name"], acme_wording.sentence(row))


def of_files(status: schema.Facts) -> Iterator[Problem]:
    certificates = status["certificates"]
    acme = status["acme"]
    has_valid = certificates["valid"] or (acme and acme["served"])
    urgent = kinds.CERTIFICATE if has_valid else kinds.NO_CERTIFICATE
    for row in certificates["files"]:
        if row["expires_in_s"] is None:
            yield Problem(urgent, row["file"], f"{row['file']}: {row['error']}")
        else:
            yield from _of_loaded(row, row["expires_in_s"], urgent)


def of_template(status: schema.Facts) -> Iterator[Problem]:
    for row in status["other_certificates"]:
        if row["expires_in_s"] is None:
            yield Problem(kinds.CERTIFICATE_NOTE, row["file"], f"{row['file']} is not watched: {row['error']}")
        else:
            urgent = kinds.EXPIRING if row["expires_in_s"] > 0 else kinds.EXPIRED
            yield from _of_loaded(row, row["expires_in_s"], urgent)


def _of_loaded(row: schema.OtherCertificate, left_s: float, urgent: Kind) -> Iterator[Problem]:
    file = row["file"]
    day = (row["expires_at"] or "")[:10]
    kind = urgent if left_s < URGENT_S else kinds.CERTIFICATE_NOTE
    expires = f"expires on {day}" if left_s > 0 else f"expired on {day}"
    if row["error"]:
        yield Problem(kind, file, f"{file}: {row['error']}; the one in use {expires}")
    elif left_s < SOON_S:
        yield Problem(kind, file, f"{file} {expires}")
