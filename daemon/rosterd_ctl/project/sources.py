"""Sorts a checkout's mounts into data and files that travel, and packs the files."""

import hashlib
import io
import os
import posixpath
import tarfile
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import chain, starmap
from pathlib import Path
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.compose import HOME
from rosterd_ctl.project.model import CONTENT, Document, LocalPath, Mount, Storage, bound_device
from rosterd_ctl.project.umask import Umask
from rosterd_ctl.project.upstreams import parse_upstreams

SEEDED_AT: Final = 1_000_000_000
"""A seeded file has this time until an app writes it."""

_PLACEHOLDERS: Final = {".gitkeep", ".gitignore", ".keep", ".DS_Store"}

Entry = tuple[tarfile.TarInfo, bytes]


class Sources:
    """The mounts of a checkout, and the files that travel.

    `mounts` are by service. `archives` has, by digest, a tar file with the one entry `content`. Raises Refused.

    The `local_paths` stand for the same paths of the host, until `with_places` says otherwise. `devices` has the folder
    of each volume among them.
    """

    def __init__(
        self,
        config: Document,
        written: Document,
        variable: Callable[[str], str],
        places: Mapping[LocalPath, str] | None = None,
        umask: Umask | None = None,
    ) -> None:
        self.config = config
        self._written = written
        self._variable = variable
        self._places = places
        self._umask = umask
        self.local_paths: list[LocalPath] = []
        volumes = self._volumes_of = {name: list(self._volumes(name)) for name in config["services"]}
        devices = dict(self._devices())
        every = chain(*volumes.values(), devices.values())
        self._writable = {path for mount, path in every if mount.storage is Storage.SHIPPED and mount.is_writable}
        self._data = {path for path in self._writable if not path.is_file()}
        self.archives: dict[str, bytes] = {}
        self.devices = {name: self._classify(*device) for name, device in devices.items()}
        self.mounts = {name: [*starmap(self._classify, own), *self._files(name)] for name, own in volumes.items()}

    def with_places(self, places: Mapping[LocalPath, str]) -> Sources:
        """Return the sources with these local paths as absolute paths of the hosts.

        A local path without a place counts as relative.
        """
        return Sources(self.config, self._written, self._variable, places, self._umask)

    def _volumes(self, service: str) -> Iterator[tuple[Mount, Path]]:
        """Yield each mount with its path on this machine. All relative ones count as shipped so far."""
        resolved, written = (each["services"][service].get("volumes", ()) for each in (self.config, self._written))
        for volume, original in zip(resolved, written, strict=True):
            source = volume.get("source", "")
            target = posixpath.normpath(volume["target"])
            given = dict(volume.get(volume["type"], {}))
            is_required = not given.pop("create_host_path", True)
            options = {key: value for key, value in given.items() if value}
            mount = Mount(Storage.VOLUME, source, target, not volume.get("read_only"), options, is_required=is_required)
            if volume["type"] == "bind":
                bound = replace(mount, source=posixpath.normpath(source))
                yield self._located(service, bound, original["source"]), Path(source)
            elif volume["type"] == "volume":
                yield replace(mount, source=source and self.config["volumes"][source]["name"]), Path()

    def _devices(self) -> Iterator[tuple[str, tuple[Mount, Path]]]:
        for key, volume in self.config.get("volumes", {}).items():
            device = bound_device(volume)
            if device and (relative := _relative(self._written["volumes"][key]["driver_opts"]["device"])):
                place = self._place_of(LocalPath(relative, device, volume=volume["name"]))
                mount = Mount(Storage.PATH, place, key) if place else Mount(Storage.SHIPPED, relative, key)
                yield volume["name"], (mount, Path(device))

    def _located(self, service: str, mount: Mount, written: str) -> Mount:
        """Return a bind mount as an absolute path of the host, or as relative.

        `mount` has the source as Compose has resolved it.
        """
        relative = _relative(written)
        if not relative:
            return replace(mount, storage=Storage.PATH)
        if written.startswith(HOME):
            mount = replace(mount, in_home=relative)
            if place := self._place_of(LocalPath(relative, mount.source, service, mount.target)):
                return replace(mount, storage=Storage.PATH, source=place)
        return replace(mount, storage=Storage.SHIPPED, source=relative)

    def _place_of(self, path: LocalPath) -> str:
        self.local_paths.append(path)
        return path.absolute if self._places is None else self._places.get(path, "")

    def _files(self, service: str) -> Iterator[Mount]:
        for section, folder in (("secrets", "/run/secrets"), ("configs", "/")):
            for use in self.config["services"][service].get(section, ()):
                target = posixpath.join(folder, use.get("target", use["source"]))
                yield self._secret_or_config(service, section, use, target)

    def _secret_or_config(self, service: str, section: str, use: Document, target: str) -> Mount:
        """Return the mount for one use of a secret or a config.

        Outside a Swarm, a secret or a config is a file that is mounted for reading.
        """
        name = use["source"]
        access = _parse_access(use)
        defined = self.config[section][name]
        mount = Mount(Storage.SHIPPED, name, target, is_writable=False, is_secret=section == "secrets", access=access)
        if "file" in defined:
            mount = self._located(service, replace(mount, source=defined["file"]), self._written[section][name]["file"])
            mount = self._classify(mount, Path(defined["file"]))
            if mount.storage is Storage.PATH:
                return replace(mount, is_secret=False, access={}, is_required=True)
            return mount
        if defined.get("external"):
            raise Refused(f"{section}.{name} is external, which only a Swarm has: give it a `file`")
        content = self._variable(defined["environment"]) if "environment" in defined else defined.get("content", "")
        return self._packed(mount, [(tarfile.TarInfo(CONTENT), content.encode())])

    def _classify(self, mount: Mount, path: Path) -> Mount:
        """Return a relative mount as data, or with its files packed."""
        if mount.storage is not Storage.SHIPPED:
            return mount
        if any(map(path.is_relative_to, self._data)):
            self._refuse_build_folder(mount, path)
            return replace(
                mount, storage=Storage.DATA, is_secret=False, has_local_content=_has_content(path), in_home=""
            )
        if mount.in_home:  # such as ${HOME}/.ssh, which has never left this machine
            return replace(mount, storage=Storage.PATH, source=posixpath.normpath(path))
        storage = Storage.SEEDED if path in self._writable else Storage.SHIPPED
        try:
            return self._packed(replace(mount, storage=storage), list(self._entries(path, CONTENT)))
        except OSError as error:
            remedy = "add it to this checkout, or mount a file of the host by its absolute path"
            raise Refused(f"cannot send {error.filename} ({error.strerror}): {remedy}") from None

    def _refuse_build_folder(self, mount: Mount, path: Path) -> None:
        services = self.config["services"]
        contexts = [Path(service["build"]["context"]) for service in services.values() if "build" in service]
        if not any(context.is_relative_to(path) for context in contexts):
            return
        users = [name for name, own in self._volumes_of.items() if any(source == path for _, source in own)]
        where = f"{', '.join(users)}: " if users else ""
        context = "" if path in contexts else f", and {mount.source} as its build context"
        raise Refused(
            f"{where}the mount {mount.source}:{mount.target} has a build folder, and would be empty on a host. The "
            f"image needs the code, as by `COPY . {mount.target}` in its Dockerfile{context}. Then move the mount into "
            "compose.override.yaml, and release the main file with -f. If it is configuration that is only read, "
            "add :ro to its mounts"
        )

    def _entries(self, path: Path, name: str) -> Iterator[Entry]:
        entry = tarfile.TarInfo(name)
        if path.is_symlink() and name != CONTENT:
            entry.type = tarfile.SYMTYPE
            entry.linkname = str(path.readlink())
            yield entry, b""
        elif path.is_dir():
            entry.type = tarfile.DIRTYPE
            entry.mode = 0o755 if path in self._data else self._mode(path) | 0o700
            yield entry, b""
            if path not in self._data:
                for child in sorted(each for each in path.iterdir() if each.name != ".git"):
                    yield from self._entries(child, f"{name}/{child.name}")
        elif not path.is_socket() and not path.is_fifo():
            status = path.stat()
            content = path.read_bytes()
            entry.mode = self._mode(path, content)
            entry.uid = status.st_uid
            entry.gid = status.st_gid
            yield entry, content

    def _mode(self, path: Path, content: bytes = b"") -> int:
        return self._umask.mode_without(path, content) if self._umask else path.stat().st_mode & 0o777

    def _packed(self, mount: Mount, entries: list[Entry]) -> Mount:
        """Pack the files of a mount, and return it with their digest.

        The archive has open modes, so that a `chmod` changes no digest. `ownership.py` closes the private files again.
        """
        modes = {name_in_modes(entry): entry.mode for entry, _ in entries if not entry.issym()}
        hashed = hashlib.sha256(f"{mount.storage} {mount.source}".encode())
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for entry, content in entries:
                entry.mode = 0o755 if entry.mode & 0o100 else 0o644
                entry.size = len(content)
                entry.mtime = SEEDED_AT if mount.storage is Storage.SEEDED else int(time.time())
                hashed.update(ascii((entry.name, entry.type, entry.mode, entry.linkname, entry.size)).encode())
                hashed.update(content)
                tar.addfile(entry, io.BytesIO(content))
        digest = hashed.hexdigest()[:24]
        self.archives[digest] = archive.getvalue()
        may_be_nginx_config = "nginx" in mount.target or mount.target.endswith((".conf", ".template", "conf.d"))
        upstreams = parse_upstreams(content for _, content in entries if may_be_nginx_config)
        return replace(mount, digest=digest, modes=modes, upstreams=frozenset(upstreams))


def name_in_modes(entry: tarfile.TarInfo) -> str:
    return f"{entry.name}/" if entry.isdir() else entry.name


def _parse_access(use: Document) -> dict[str, int]:
    """Return the `uid`, `gid` and `mode` that a use of a secret or a config gives.

    Compose prints a mode as a number, or in newer versions as octal text.
    """
    access = {key: int(use[key]) for key in ("uid", "gid") if str(use.get(key)).isdecimal()}
    if "mode" in use:
        access["mode"] = (int(use["mode"], 8) if isinstance(use["mode"], str) else use["mode"]) & 0o777
    return access


def _relative(source: str) -> str:
    source = source.replace(HOME, "~", 1)
    return "" if source.startswith("/") else posixpath.normpath(source)


def _has_content(path: Path) -> bool:
    try:
        return not _PLACEHOLDERS.issuperset(os.listdir(path))  # noqa: PTH208  only the names
    except FileNotFoundError:
        return False
    except OSError:  # such as the folder of a database, which only its own user can read
        return True
