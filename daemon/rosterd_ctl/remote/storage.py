"""Reads and sets the owner of a volume or a folder, through a window: a container that mounts it, and never runs."""

import io
import posixpath
import re
import stat
import tarfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.project.model import Document, Storage
from rosterd_ctl.project.ownership import User
from rosterd_ctl.remote.container_files import archive_entries
from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.images import ids_of_user
from rosterd_ctl.remote.running import PROJECT, Container

_TARGET: Final = "/store"
_ANONYMOUS: Final = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Entry:
    """A folder or a file of a host."""

    is_folder: bool
    is_empty_folder: bool
    owner: User
    mode: int

    @property
    def is_unused(self) -> bool:
        """True if it is as Docker creates a folder: empty, and root's."""
        return self.is_empty_folder and (self.owner, self.mode) == ((0, 0), 0o755)

    def is_closed_to(self, uid: int) -> bool:
        """Return whether a user surely cannot write it. The group's bit may stand for a further group, or an ACL."""
        return uid not in (0, self.owner[0]) and not self.mode & (stat.S_IWGRP | stat.S_IWOTH)


def read_entry(engine: Engine, window: str, path: str) -> Entry | None:
    """Return what is at a path, if anything. It reads only the start of the archive, which may be a large database."""
    with archive_entries(engine, window, path) as entries:
        first = next(entries, None)
        if first is None:
            return None
        is_empty_folder = first.isdir() and next(entries, None) is None
    return Entry(first.isdir(), is_empty_folder, (first.uid, first.gid), first.mode & 0o777)


def read_source(engine: Engine, image: str, source: str) -> Entry | None:
    """Return what a volume or a path of the host is. It has to exist, since the engine would create it."""
    with engine.mounted(image, source, _TARGET) as window:
        return read_entry(engine, window, _TARGET)


def give_source(engine: Engine, image: str, source: str, owner: User, mode: int) -> None:
    """Create a folder of the host, or hand over an unused folder or volume. Any other stays as it is."""
    with engine.mounted(image, source, _TARGET) as window:
        give_unused(engine, window, "/", _TARGET, owner, mode)


def give_unused(engine: Engine, window: str, base: str, path: str, owner: User, mode: int) -> None:
    """Create a folder below the existing `base`, or hand over an unused one."""
    found = read_entry(engine, window, path)
    if not found or found.is_unused:
        _put_folder(engine, window, base, path, owner, mode)


def _put_folder(engine: Engine, window: str, base: str, path: str, owner: User, mode: int) -> None:
    entry = tarfile.TarInfo(posixpath.relpath(path, base))
    archive = io.BytesIO()
    entry.type = tarfile.DIRTYPE
    entry.mode = mode
    entry.mtime = int(time.time())
    entry.uid, entry.gid = owner
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(entry)
    engine.api.put_archive(window, base, archive.getvalue())


def give_volumes(engine: Engine, image: str, document: Document, created: Sequence[Container]) -> None:
    """Give the project's empty volumes of these new containers to the users who write them.

    That cannot be done earlier: with each new container, Docker gives an empty volume the owner of the image's folder.
    The containers that run stay writers: an undo returns to them, or they belong to another project.
    """
    for volume, writers in _writers_by_volume(document, created).items():
        users = {name: _user_name(engine, document["services"][name]) for name in writers}
        running = _running_writers(engine, volume)
        projects = {document["name"], *(writer["Config"]["Labels"][PROJECT] for writer in running)}
        if not (running or any(users.values())) or not _is_own_volume(engine, volume, projects):
            continue
        found = read_source(engine, image, volume)
        if not found or not found.is_empty_folder:
            continue
        owners = {
            ids_of_user(engine, document["services"][name]["image"], user)
            for name, user in users.items()
            if user is not None
        }
        everyone = owners | {ids_of_user(engine, writer["Image"], writer["Config"]["User"]) for writer in running}
        if not found.is_unused and not any(found.is_closed_to(uid) for uid, _ in everyone):
            continue
        # On the host, only root can enter Docker's folder.
        mode = 0o777 if len({uid for uid, _ in everyone}) > 1 else 0o755
        with engine.mounted(image, volume, _TARGET) as window:
            _put_folder(engine, window, "/", _TARGET, max(owners or everyone), mode)


def _running_writers(engine: Engine, volume: str) -> list[Document]:
    """Return the running containers of any project that may write a volume, and that name a user."""
    writers = []
    for listed in engine.api.containers(all=False, filters={"volume": volume, "label": [PROJECT]}):
        if any(mount.get("Name") == volume and mount["RW"] for mount in listed["Mounts"]):
            inspected = engine.container(listed["Id"])
            if inspected and inspected["Config"].get("User"):
                writers.append(inspected)
    return writers


def _writers_by_volume(document: Document, containers: Sequence[Container]) -> dict[str, set[str]]:
    """Return each volume of these containers, with the services of the host that may write it."""
    writers: dict[str, set[str]] = {}
    for container in containers:
        for mount in container.mounts.values():
            if mount.storage is Storage.VOLUME:
                writers.setdefault(mount.source, set()).update([container.service] if mount.is_writable else [])
    for name, service in document["services"].items():
        for use in service.get("volumes", ()):
            volume = document.get("volumes", {}).get(use.get("source"), {}).get("name")
            if volume in writers and not use.get("read_only"):
                writers[volume].add(name)
    return writers


def _user_name(engine: Engine, service: Document) -> str | None:
    """Return a service's `USER[:GROUP]`; None if its image is not here, since this release does not start it."""
    image = engine.image(service["image"])
    if image is None:
        return None
    return str(service.get("user") or (image["Config"] or {}).get("User", ""))


def _is_own_volume(engine: Engine, name: str, projects: set[str]) -> bool:
    """Return whether a volume was created for one of these projects, and is no other name for a folder or a share."""
    volume = engine.api.inspect_volume(name)
    if volume["Driver"] != "local" or volume["Options"]:
        return False
    return (volume["Labels"] or {}).get(PROJECT) in projects or bool(_ANONYMOUS.fullmatch(name))
