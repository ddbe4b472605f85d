"""Finds out whether a container accepts connections, whatever its protocol is."""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import Final

from docker.errors import APIError
from docker.types import LogConfig

from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.hosts import Host

READ_TABLES: Final = ("cat", "/proc/net/tcp", "/proc/net/tcp6", "/proc/net/unix")
_TCP_LISTENS, _UNIX_LISTENS = "0A", "00010000"
"""In the fourth column: the state of a TCP socket, and the flags of a Unix socket."""
_DOCKERS_RESOLVER: Final = "0B00007F:"
_LOOPBACK: Final = re.compile(r"(0{16}FFFF0000)?[0-9A-F]{6}7F:|0{24}01000000:")


class Listening(Enum):
    """Where a container accepts connections."""

    NOWHERE = auto()
    LOCALLY = auto()
    """Only on a Unix socket, or on the loopback address."""
    ON_NETWORK = auto()
    UNKNOWN = auto()
    """Its sockets cannot be read, as in an image without `cat`."""


def listens(engine: Engine, container: str) -> bool | None:
    """Return None if the image has no `cat` to tell."""
    listening = read_listening(engine, container)
    return None if listening is Listening.UNKNOWN else listening is not Listening.NOWHERE


def read_listening(engine: Engine, container: str) -> Listening:
    try:
        _, tables, _ = engine.execute(container, READ_TABLES)
    except APIError:  # it does not run
        return Listening.NOWHERE
    return parse_listening(tables)


def read_listening_on(host: Host, container: str) -> Listening:
    """Also tell for an image without `cat`, by a helper in its network. That takes too long for a pause."""
    listening = read_listening(host.engine, container)
    if listening is not Listening.UNKNOWN:
        return listening
    api = host.engine.api
    config = api.create_host_config(
        network_mode=f"container:{container}", cap_drop=["ALL"], log_config=LogConfig(type="json-file")
    )
    with ignore_failure("the container may have ended", APIError):
        helper = api.create_container(host.image, entrypoint=list(READ_TABLES), host_config=config)["Id"]
        try:
            api.start(helper)
            api.wait(helper, timeout=api.timeout)
            return parse_listening(api.logs(helper).decode(errors="replace"))
        finally:
            api.remove_container(helper, v=True, force=True)
    return Listening.UNKNOWN


def parse_listening(tables: str) -> Listening:
    if "local_address" not in tables:
        return Listening.UNKNOWN
    listening = Listening.NOWHERE
    for row in map(str.split, tables.splitlines()):
        if len(row) < 4 or row[1].startswith(_DOCKERS_RESOLVER):
            continue
        if row[3] == _TCP_LISTENS and not _LOOPBACK.match(row[1]):
            return Listening.ON_NETWORK
        if row[3] in (_TCP_LISTENS, _UNIX_LISTENS):
            listening = Listening.LOCALLY
    return listening
