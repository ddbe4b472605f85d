"""Finds out whether and where a container accepts connections, whatever its protocol is."""

import struct
from dataclasses import dataclass
from enum import Enum, auto
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from docker.errors import APIError
from docker.types import LogConfig

from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.hosts import Host

READ_TABLES: Final = ("cat", "/proc/net/tcp", "/proc/net/tcp6", "/proc/net/unix")
_TCP_LISTENS = "0A"
_UNIX_LISTENS = "00010000"
"""In the fourth column: the state of a TCP socket, and the flags of a Unix socket."""
_DOCKERS_RESOLVER: Final = "0B00007F:"


@dataclass(frozen=True, slots=True)
class Listener:
    """A TCP socket that accepts connections."""

    address: IPv4Address | IPv6Address
    port: int

    @property
    def is_loopback(self) -> bool:
        return self.address.is_loopback

    def __str__(self) -> str:
        return f"[{self.address}]:{self.port}" if self.address.version == 6 else f"{self.address}:{self.port}"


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
    return parse_listening(_read_by_helper(host, container))


def read_tables_on(host: Host, container: str) -> str:
    """Return the kernel's tables of a running container's sockets, also for an image without `cat`."""
    _, tables, _ = host.engine.execute(container, READ_TABLES)
    return _read_by_helper(host, container) if parse_listening(tables) is Listening.UNKNOWN else tables


def _read_by_helper(host: Host, container: str) -> str:
    api = host.engine.api
    config = api.create_host_config(
        network_mode=f"container:{container}", cap_drop=["ALL"], log_config=LogConfig(type="json-file")
    )
    with ignore_failure("the container may have ended", APIError):
        helper = api.create_container(host.image, entrypoint=list(READ_TABLES), host_config=config)["Id"]
        try:
            api.start(helper)
            api.wait(helper, timeout=api.timeout)
            return str(api.logs(helper).decode(errors="replace"))
        finally:
            api.remove_container(helper, v=True, force=True)
    return ""


def parse_listening(tables: str) -> Listening:
    if "local_address" not in tables:
        return Listening.UNKNOWN
    listeners = parse_listeners(tables)
    if not all(listener.is_loopback for listener in listeners):
        return Listening.ON_NETWORK
    return Listening.LOCALLY if listeners or has_unix_listener(tables) else Listening.NOWHERE


def has_unix_listener(tables: str) -> bool:
    return any(line.split()[3:4] == [_UNIX_LISTENS] for line in tables.splitlines())


def parse_listeners(tables: str) -> list[Listener]:
    """Return the TCP listeners of the container's own programs, each once."""
    listeners = []
    for row in map(str.split, tables.splitlines()):
        if row[3:4] == [_TCP_LISTENS] and not row[1].startswith(_DOCKERS_RESOLVER):
            address, _, port = row[1].partition(":")
            listeners.append(Listener(_parse_address(address), int(port, 16)))
    return list(dict.fromkeys(listeners))


def _parse_address(digits: str) -> IPv4Address | IPv6Address:
    """Read an address that the kernel has printed as little-endian words."""
    words = struct.iter_unpack("<I", bytes.fromhex(digits))
    address = ip_address(b"".join(word.to_bytes(4) for (word,) in words))
    return address.ipv4_mapped or address if isinstance(address, IPv6Address) else address
