"""Reads what a container has written outside its mounts. The engine does that, so the image needs no program."""

from __future__ import annotations

import posixpath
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


def read_changes(engine: Engine, container: str, timeout_s: float = TIMEOUT_S) -> Changes:
    """Return what `docker diff` prints. The SDK's call has no time limit of its own."""
    response = engine.api.get(container_url(engine, container, "changes"), timeout=timeout_s)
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
    return FileStatus(not status["mode"] & _TYPE_BITS, datetime.fromisoformat(status["mtime"]).timestamp())


def container_url(engine: Engine, container: str, resource: str) -> str:
    return f"{engine.api.base_url}/v{engine.api.api_version}/containers/{container}/{resource}"
