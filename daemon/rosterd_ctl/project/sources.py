"""Sorts a checkout's mounts into data and files that travel, and packs the files."""

from __future__ import annotations

import hashlib
import io
import os
import posixpath
import tarfile
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import Document, Mount, Storage
from rosterd_ctl.project.upstreams import upstreams_in

SEEDED_AT: Final = 1_000_000_000
"""A seeded file has this time until an app writes it."""

_PLACEHOLDERS: Final = {".gitkeep", ".gitignore", ".keep", ".DS_Store"}

Entry = tuple[tarfile.TarInfo, bytes]


class Sources:
    """`mounts` are by service. `archives` has, by digest, a tar file with the one entry `content`. Raises Refused."""

    def __init__(self, config: Document, written: Document, variable: Callable[[str], str]) -> None:
        self._config, self._written, self._variable = config, written, variable
        volumes = [pair for name in config["services"] for pair in self._volumes(name)]
        self._writable = {Path(each["source"]) for each, relative in volumes if relative and not each.get("read_only")}
        self._data = {path for path in self._writable if not path.is_file()}
        self.archives: dict[str, bytes] = {}
        self.mounts = {name: list(self._mounts(name)) for name in config["services"]}

    def _volumes(self, service: str) -> Iterator[tuple[Document, str]]:
        """Yield each volume, with its source as it was written if that is a relative path."""
        resolved, written = (each["services"][service].get("volumes", ()) for each in (self._config, self._written))
        for volume, original in zip(resolved, written, strict=True):
            yield volume, _relative(original["source"]) if volume["type"] == "bind" else ""

    def _mounts(self, service: str) -> Iterator[Mount]:
        for volume, relative in self._volumes(service):
            source, target = volume.get("source", ""), posixpath.normpath(volume["target"])
            options = {key: value for key, value in volume.get(volume["type"], {}).items() if value}
            options.pop("create_host_path", None)  # versions of Compose print its default differently
            mount = Mount(Storage.VOLUME, source, target, not volume.get("read_only"), options)
            if relative:
                yield self._of_checkout(replace(mount, source=relative), Path(source))
            elif volume["type"] == "bind":
                yield replace(mount, storage=Storage.PATH, source=posixpath.normpath(source))
            elif volume["type"] == "volume":
                yield replace(mount, source=source and self._config["volumes"][source]["name"])
        for section, folder in (("secrets", "/run/secrets"), ("configs", "/")):
            for use in self._config["services"][service].get(section, ()):
                yield self._of_section(section, use["source"], posixpath.join(folder, use.get("target", use["source"])))

    def _of_section(self, section: str, name: str, target: str) -> Mount:
        """Outside a Swarm, a secret or a config is a file that is mounted for reading."""
        defined = self._config[section][name]
        mount = Mount(Storage.SHIPPED, name, target, is_writable=False, is_secret=section == "secrets")
        if "file" in defined:
            if relative := _relative(self._written[section][name]["file"]):
                return self._of_checkout(replace(mount, source=relative), Path(defined["file"]))
            return Mount(Storage.PATH, defined["file"], target, is_writable=False)
        if defined.get("external"):
            raise Refused(f"{section}.{name} is external, which only a Swarm has: give it a `file`")
        content = self._variable(defined["environment"]) if "environment" in defined else defined.get("content", "")
        return self._packed(mount, [(tarfile.TarInfo("content"), content.encode())])

    def _of_checkout(self, mount: Mount, path: Path) -> Mount:
        if any(map(path.is_relative_to, self._data)):
            self._refuse_build_folder(mount, path)
            return replace(mount, storage=Storage.DATA, is_secret=False, has_local_content=_has_content(path))
        storage = Storage.SEEDED if path in self._writable else Storage.SHIPPED
        try:
            return self._packed(replace(mount, storage=storage), list(self._entries(path, "content")))
        except OSError as error:
            remedy = "add it to this checkout, or mount a file of the host by its absolute path"
            raise Refused(f"cannot send {error.filename} ({error.strerror}): {remedy}") from None

    def _refuse_build_folder(self, mount: Mount, path: Path) -> None:
        for name, service in self._config["services"].items():
            if "build" in service and Path(service["build"]["context"]).is_relative_to(path):
                raise Refused(
                    f"the mount {mount.source}:{mount.target} is the build folder of {name}, and would be empty on a "
                    "host: move that mount into compose.override.yaml, and release the main file with -f"
                )

    def _entries(self, path: Path, name: str) -> Iterator[Entry]:
        """Any user of the container may read them. On the host, they lie in a folder that only root can enter."""
        entry = tarfile.TarInfo(name)
        if path.is_symlink() and name != "content":
            entry.type, entry.linkname = tarfile.SYMTYPE, str(path.readlink())
            yield entry, b""
        elif path.is_dir():
            entry.type, entry.mode = tarfile.DIRTYPE, 0o755
            yield entry, b""
            if path not in self._data:
                for child in sorted(each for each in path.iterdir() if each.name != ".git"):
                    yield from self._entries(child, f"{name}/{child.name}")
        elif not path.is_socket() and not path.is_fifo():
            status = path.stat()
            entry.mode = 0o755 if status.st_mode & 0o100 else 0o644
            entry.uid, entry.gid = status.st_uid, status.st_gid
            yield entry, path.read_bytes()

    def _packed(self, mount: Mount, entries: list[Entry]) -> Mount:
        hashed, archive = hashlib.sha256(f"{mount.storage} {mount.source}".encode()), io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for entry, content in entries:
                entry.size = len(content)
                entry.mtime = SEEDED_AT if mount.storage is Storage.SEEDED else int(time.time())
                hashed.update(ascii((entry.name, entry.type, entry.mode, entry.linkname, entry.size)).encode())
                hashed.update(content)
                tar.addfile(entry, io.BytesIO(content))
        digest = hashed.hexdigest()[:24]
        self.archives[digest] = archive.getvalue()
        is_of_proxy = "nginx" in mount.target or mount.target.endswith((".conf", ".template", "conf.d"))
        upstreams = upstreams_in(content for _, content in entries if is_of_proxy)
        return replace(mount, digest=digest, upstreams=frozenset(upstreams))


def _relative(source: str) -> str:
    return "" if source.startswith("/") else posixpath.normpath(source)


def _has_content(path: Path) -> bool:
    try:
        return not _PLACEHOLDERS.issuperset(os.listdir(path))  # noqa: PTH208  only the names
    except FileNotFoundError:
        return False
    except OSError:  # such as the folder of a database, which only its own user can read
        return True
