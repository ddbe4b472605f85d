"""SQLite's journal of a database file that is mounted alone.

SQLite writes its WAL, or its rollback journal, beside the database. If only the file is mounted, that is the
container's own file system. A copy of the file then lacks the latest writes, and the container's next start would
replay the journal onto whatever file it finds.
"""

from __future__ import annotations

import contextlib
import io
import itertools
import shutil
import tarfile
import tempfile
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path, PurePosixPath
from typing import IO, TYPE_CHECKING

from docker.errors import APIError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator

    from docker import APIClient

WAL = "-wal"
SUFFIXES = (WAL, "-journal")

MISFIT = "the journal does not fit its database"


@dataclass(frozen=True, slots=True)
class User:
    """A container that has run with a path of the host mounted alone."""

    container: str
    source: str
    target: str
    is_writable: bool
    started_at: float
    stopped_at: float


@dataclass(frozen=True, slots=True)
class Journal:
    """A journal in a stopped container. `archive` is a tar file of it, and `entry` its header there."""

    user: User
    path: PurePosixPath
    entry: tarfile.TarInfo
    archive: IO[bytes]


def is_mounted_alone(target: str, all_targets: Collection[str]) -> bool:
    """Return whether the files beside a mount lie in no other mount of its container."""
    return not any(PurePosixPath(other) in PurePosixPath(target).parents for other in all_targets)


def merge_latest(api: APIClient, sources: Collection[str], has_merged: Callable[[Journal], bool]) -> bool:
    """Have the journal of each file's last writer merged, and empty it then. Return whether there was any."""
    writers = [user for user in _users_of(api, sources) if user.is_writable]
    last_writers = {user.source: user for user in sorted(writers, key=lambda user: user.started_at)}
    has_emptied = False
    for journal in _journals_of(api, last_writers.values()):
        if has_merged(journal):
            _empty(api, journal)
            has_emptied = True
    return has_emptied


def discard_all(api: APIClient, sources: Collection[str]) -> bool:
    """Empty each journal of these sources, which would damage a restored file. Return whether there was any."""
    has_emptied = False
    for journal in _journals_of(api, _users_of(api, sources)):
        _empty(api, journal)
        has_emptied = True
    return has_emptied


def _users_of(api: APIClient, sources: Collection[str]) -> Iterator[User]:
    for container in api.containers(all=True):
        mounts = container["Mounts"] or ()
        targets = [mount["Destination"] for mount in mounts]
        for mount in mounts:
            has_data = mount["Type"] == "bind" and any(map(PurePosixPath(mount["Source"]).is_relative_to, sources))
            has_run = container["State"] != "created"
            if has_data and has_run and is_mounted_alone(mount["Destination"], targets):
                state = api.inspect_container(container["Id"])["State"]
                yield User(
                    container=container["Id"],
                    source=mount["Source"],
                    target=mount["Destination"],
                    is_writable=mount["RW"],
                    started_at=datetime.fromisoformat(state["StartedAt"]).timestamp(),
                    stopped_at=datetime.fromisoformat(state["FinishedAt"]).timestamp(),
                )


def _journals_of(api: APIClient, users: Iterable[User]) -> Iterator[Journal]:
    """Yield the journals that have any content. Each archive is open until the next one is asked for."""
    for user, suffix in itertools.product(users, SUFFIXES):
        path = PurePosixPath(user.target + suffix)
        try:
            chunks, _ = api.get_archive(user.container, str(path))
        except APIError:  # it is missing, or the engine reads no file of this container
            continue
        with tempfile.TemporaryFile() as archive:
            archive.writelines(chunks)
            archive.seek(0)
            with tarfile.open(fileobj=archive) as tar:
                entry = tar.next()
            if entry and entry.isfile() and entry.size:
                archive.seek(0)
                yield Journal(user, path, entry, archive)


def _empty(api: APIClient, journal: Journal) -> None:
    """Replace a journal with an empty file of the same owner, since the engine cannot delete one."""
    blank = tarfile.TarInfo(journal.entry.name)
    blank.uid = journal.entry.uid
    blank.gid = journal.entry.gid
    blank.mode = journal.entry.mode
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(blank)
    api.put_archive(journal.user.container, str(journal.path.parent), archive.getvalue())


# --- inside the copier's container -------------------------------------------------------------------------------


def merge(journal: Path, database: Path, stopped_at: float) -> None:
    """Have SQLite apply a journal to its database. Raises OSError, with the text MISFIT if that would do harm.

    `stopped_at` is when the journal's container has ended. Another program may have written the file, before that too,
    so a copy is tried first.
    """
    if not database.is_file() or database.stat().st_ctime > stopped_at:
        raise OSError(MISFIT)
    with tempfile.TemporaryDirectory() as folder:
        trial = Path(shutil.copyfile(database, Path(folder, "trial")))
        if not _apply(journal, trial):
            raise OSError(MISFIT)
    if not _apply(journal, database):
        raise OSError(f"SQLite cannot apply {journal.name}")


def _apply(journal: Path, database: Path) -> bool:
    """Apply a copy of the journal, and return whether the database is sound with it."""
    import sqlite3  # noqa: PLC0415  rosterctl imports this module, and its Python may lack SQLite

    (suffix,) = (suffix for suffix in SUFFIXES if journal.name.endswith(suffix))
    shutil.copyfile(journal, f"{database}{suffix}")
    try:
        with contextlib.closing(sqlite3.connect(database)) as connection:
            is_sound: bool = connection.execute("PRAGMA quick_check(1)").fetchone() == ("ok",)
            is_busy, _, _ = connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    except sqlite3.Error as error:
        if error.sqlite_errorname.startswith(("SQLITE_FULL", "SQLITE_IOERR")):
            raise OSError(f"SQLite cannot apply {journal.name}: {error}") from None
        return False
    return is_sound and not is_busy
