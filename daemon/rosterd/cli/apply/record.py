"""The record of a whole folder's files, and which of them a later edit deletes.

A file is deleted only if an earlier edit has brought it, nobody has changed it since, and this edit shows that it
covers the file's place. So a folder that lacks `tls/` altogether, or a run without `--private`, loses no key.
"""

import json
from collections.abc import Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from rosterd.cli.apply.edit import Change, Edit, File, link_above, present

_DIGEST_LENGTH: Final = 8


class Record(NamedTuple):
    """The digest of each file by its name. Those that are `left` were missing in a later edit, and have stayed."""

    files: Mapping[str, str]
    left: Mapping[str, str]


class Successor(NamedTuple):
    """The record after an edit. `staying` has the reason for each file that is newly missing, and is not deleted."""

    record: Record
    deletions: Sequence[Change]
    staying: Mapping[str, str]


def successor_of(record: Record, edit: Edit, folder: Path) -> Successor:
    left, deletions, staying = {}, [], {}
    for text, digest in {**record.left, **record.files}.items():
        name = Path(text)
        if name in edit.files or link_above(name, folder) or (folder / name).is_dir():
            continue
        if (found := present(folder, name)) is None:
            continue
        if not (obstacle := _obstacle(name, found if isinstance(found, File) else None, digest, edit)):
            deletions.append(Change(name, found, None))
            continue
        left[text] = digest
        if text in record.files:
            staying[text] = obstacle
    files = {str(name): file.digest for name, file in edit.files.items()}
    return Successor(Record(files, left), deletions, staying)


def _obstacle(name: Path, file: File | None, digest: str, edit: Edit) -> str:
    if file is None:
        return "it is a link"
    if file.digest != digest:
        return "it has changed since it was applied"
    if len(name.parts) == 1:
        return "only files in subfolders are deleted"
    if name.parent not in edit.subfolders:
        return f"the edit lacks the whole folder {name.parent}"
    if file.is_private and not edit.has_private_folder:
        return "it is private, and only a run with --private deletes such a file"
    return ""


def public_digest(edit: Edit, folder: Path) -> str:
    """Return a digest of the installed edit for other balancers. Of a private file it covers only the name."""
    rows = []
    for name in sorted(edit.files):
        found = present(folder, name)
        file = found if found is None or isinstance(found, File) else found.file
        rows.append((str(name), "" if file is None or file.is_private else file.digest))
    return sha256(json.dumps(rows).encode()).hexdigest()[:_DIGEST_LENGTH]
