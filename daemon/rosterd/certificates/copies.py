"""HAProxy's copies of the certificates: what it reads when it starts, and at each reload.

An adapter. With copies, a file that was damaged or half written keeps no HAProxy from starting, and HAProxy needs no
right to read the folder of the operator.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from rosterd.certificates.certificate import BadCertificate, Certificate
from rosterd.certificates.changes import MARKER, Copies, CopyChange, marker_of
from rosterd.certificates.folder import certificate_in, stand_in
from rosterd.paths import CERTIFICATES, DEFAULT_CERTIFICATE
from rosterd.system.regular_file import read_regular
from rosterd.system.whole_file import Rights, put_in_place, write_beside

_DIRECTORY_MODE = 0o750
_FILE_RIGHTS = Rights(0o640)
"""The group is rosterd's, and HAProxy's: it reads the configuration by it too."""


def read_copies(directory: Path) -> Copies:
    """Return the copies that HAProxy reads when it starts, without damaged ones. Raises OSError."""
    found: dict[str, Certificate] = {}
    paths = [directory / DEFAULT_CERTIFICATE]
    if (directory / CERTIFICATES).is_dir():
        paths += sorted(each for each in (directory / CERTIFICATES).iterdir() if not _path(each).startswith(MARKER))
    for path in paths:
        try:
            found[str(path.relative_to(directory))] = certificate_in(read_regular(path))
        except (FileNotFoundError, BadCertificate):
            continue
    return found


def write_copies(directory: Path, wanted: Copies, changes: Mapping[str, CopyChange]) -> Copies:
    """Change the copies on disk and return them, with a certificate that no client trusts if there is no other.

    A file that is no copy is removed: HAProxy reads all files, and would not start with a damaged one. Raises OSError.
    """
    for folder in directory, directory / CERTIFICATES:
        folder.mkdir(_DIRECTORY_MODE, exist_ok=True)
    if DEFAULT_CERTIFICATE not in wanted:
        wanted = {**wanted, DEFAULT_CERTIFICATE: stand_in()}
        changes = {**changes, DEFAULT_CERTIFICATE: CopyChange.ADD}
    markers = {marker_of(path, each): each for path, each in wanted.items() if each.is_large}
    for file in (directory / CERTIFICATES).iterdir():
        if _path(file) not in wanted and _path(file) not in markers:
            file.unlink()
    new = {path: wanted[path] for path, change in changes.items() if change is not CopyChange.REMOVE}
    new |= {path: each for path, each in markers.items() if not _has_content(directory / path, each.pem)}
    for path, certificate in new.items():
        # Written beside the folder, of which HAProxy reads every file; always by one name, so that the next copy
        # replaces the key that a crash has left there.
        complete = write_beside(directory / "copy", certificate.pem, _FILE_RIGHTS)
        put_in_place(complete, directory / path)
    return wanted


def _path(copy: Path) -> str:
    return f"{CERTIFICATES}/{copy.name}"


def _has_content(path: Path, content: bytes) -> bool:
    return path.exists() and read_regular(path) == content
