"""Finds out whether a container accepts connections, whatever its protocol is."""

from __future__ import annotations

from typing import Final

from docker.errors import APIError

from rosterd_ctl.remote.engine import Engine

READ_TABLES: Final = ("cat", "/proc/net/tcp", "/proc/net/tcp6", "/proc/net/unix")
_LISTENING: Final = ("0A", "00010000")
"""In the fourth column: the state of a TCP socket, and the flags of a Unix socket."""
_DOCKERS_RESOLVER: Final = "0B00007F:"


def listens(engine: Engine, container: str) -> bool | None:
    """Return None if the image has no `cat` to tell."""
    try:
        _, tables, _ = engine.execute(container, READ_TABLES)
    except APIError:  # it does not run
        return False
    return has_listener(tables) if "local_address" in tables else None


def has_listener(tables: str) -> bool:
    rows = (row for row in map(str.split, tables.splitlines()) if len(row) > 3)
    return any(row[3] in _LISTENING and not row[1].startswith(_DOCKERS_RESOLVER) for row in rows)
