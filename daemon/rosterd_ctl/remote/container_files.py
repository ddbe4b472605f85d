"""Reads what a container has written outside its mounts. The engine does that, so the image needs no program."""

import contextlib
import posixpath
import tarfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from http import HTTPStatus
from typing import Final

from docker.utils import decode_json_header

from rosterd_ctl.remote.engine import TIMEOUT_S, Engine

_ADDED: Final = 1
_DELETED: Final = 2
_TYPE_BITS: Final = 0x8F280000
"""Of a file mode in Go. A regular file has none of them."""


@dataclass(frozen=True, slots=True)
class Changes:
    """How a container differs from its image. The engine does not tell files from folders here."""

    leaves: tuple[str, ...]
    """The added or changed paths that have no such path below them."""
    added: frozenset[str]


@dataclass(frozen=True, slots=True)
class FileStatus:
    is_regular: bool
    changed_at: float
    size: int


def read_changes(engine: Engine, container: str) -> Changes:
    """Return what `docker diff` prints."""
    response = engine.api.get(container_url(engine, container, "changes"), timeout=TIMEOUT_S)
    response.raise_for_status()
    kinds = {change["Path"]: change["Kind"] for change in response.json() or ()}
    parents = set(map(posixpath.dirname, kinds))
    leaves = sorted(path for path, kind in kinds.items() if kind != _DELETED and path not in parents)
    return Changes(tuple(leaves), frozenset(path for path, kind in kinds.items() if kind == _ADDED))


def read_status(engine: Engine, container: str, path: str, timeout_s: float = TIMEOUT_S) -> FileStatus | None:
    """Return the status of a path, or None if it is missing. The SDK's call would also fetch its content."""
    response = engine.api.head(container_url(engine, container, "archive"), params={"path": path}, timeout=timeout_s)
    if response.status_code == HTTPStatus.NOT_FOUND:
        return None
    response.raise_for_status()
    status = decode_json_header(response.headers["X-Docker-Container-Path-Stat"])
    changed_at = datetime.fromisoformat(status["mtime"]).timestamp()
    return FileStatus(not status["mode"] & _TYPE_BITS, changed_at, status["size"])


def find_file(engine: Engine, container: str, path: str, is_wanted: Callable[[str], bool]) -> str:
    """Return the first wanted file at or below a path, also inside a mount; empty if there is none."""
    with archive_entries(engine, container, path) as entries:
        files = (posixpath.join(posixpath.dirname(path), entry.name) for entry in entries if entry.isfile())
        return next(filter(is_wanted, files), "")


@contextlib.contextmanager
def archive_entries(engine: Engine, container: str, path: str) -> Iterator[Iterator[tarfile.TarInfo]]:
    """Yield the entries of a path's archive, or none if it is missing. Only as much is fetched as the block reads."""
    url = container_url(engine, container, "archive")
    params = {"path": path}
    headers = {"Accept-Encoding": "identity"}
    with engine.api.get(url, params=params, headers=headers, stream=True, timeout=TIMEOUT_S) as response:
        if response.status_code == HTTPStatus.NOT_FOUND:
            yield iter(())
            return
        response.raise_for_status()
        with tarfile.open(fileobj=response.raw, mode="r|") as tar:
            yield iter(tar)


def container_url(engine: Engine, container: str, resource: str) -> str:
    return f"{engine.api.base_url}/v{engine.api.api_version}/containers/{container}/{resource}"
