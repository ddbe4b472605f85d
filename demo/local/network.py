"""Finds addresses and ports for a cluster on loopback. Each node has its own address, and all have the same ports."""

import os
import socket
import sys
import weakref
from collections.abc import Iterator
from dataclasses import asdict, dataclass, fields
from ipaddress import IPv4Network
from pathlib import Path

import psutil

NETWORKS = 256
_PORT_TRIES = 50
_LISTEN = "0A"


class NoNetworkError(Exception):
    """All networks or ports for clusters are taken."""


@dataclass(frozen=True, slots=True)
class Ports:
    """The ports of a node; unprivileged, the lab's own where that is possible."""

    http: int = 8080
    stats: int = 1936
    runtime: int = 9999
    admin: int = 9780
    service: int = 3000
    gossip: int = 7946
    rpc: int = 7373


@dataclass(frozen=True, slots=True)
class Listener:
    """A listening socket; `pid` is a process that has it, None if the kernel does not show it to this user."""

    address: str
    port: int
    pid: int | None


def free_networks(first: int, listeners: frozenset[str]) -> Iterator[IPv4Network]:
    """Yield the networks 127.20.x.0/24 without any of `listeners`, from x = `first` on, and those below at the end."""
    taken = {address.rpartition(".")[0] for address in listeners}
    for number in range(first, first + NETWORKS):
        prefix = f"127.20.{number % NETWORKS}"
        if prefix not in taken:
            yield IPv4Network(f"{prefix}.0/24")


class Reservation:
    """A network that no other cluster takes while this object lives.

    The kernel keeps it: an abstract unix socket, which ends with its process, and whose name one process has at a time.
    It covers the time until the nodes listen; from then on `listening_addresses` shows that the network is taken.
    """

    def __init__(self, network: IPv4Network, held: socket.socket) -> None:
        self.network = network
        self._release = weakref.finalize(self, os.close, held.detach())

    def release(self) -> None:
        """End the reservation. A second call does nothing."""
        self._release()


def reserve(network: IPv4Network) -> Reservation | None:
    """Reserve a network; return None if another cluster that starts has reserved it."""
    held = socket.socket(socket.AF_UNIX)
    try:
        held.bind(f"\0rosterd-network-{network.network_address}")
    except OSError:
        held.close()
        return None
    return Reservation(network, held)


def reserve_free_network(first: int) -> Reservation:
    """Reserve the first network, from `first` on, that has neither a listener nor a reservation.

    Raises:
        NoNetworkError: there is none.
    """
    for network in free_networks(first, listening_addresses()):
        made = reserve(network)
        if made is not None:
            # Before the reservation, another cluster may have started to listen and ended its own reservation.
            if network in free_networks(0, listening_addresses()):
                return made
            made.release()
    raise NoNetworkError("each of the networks 127.20.0.0/24 to 127.20.255.0/24 is listened in or reserved")


def free_ports(address: str, above: Ports | None = None) -> Ports:
    """Return the usual ports, or the next ones after `above`. A port that is taken is replaced by the next free one."""
    usual = Ports() if above is None else Ports(**{key: port + 1 for key, port in asdict(above).items()})
    return Ports(**{field.name: _free_port(address, getattr(usual, field.name)) for field in fields(usual)})


def listening_addresses() -> frozenset[str]:
    """Return the IPv4 addresses of this machine on which a TCP socket listens."""
    words = (row[1].partition(":")[0] for row in rows_of_listeners(Path("/proc/net/tcp")))
    return frozenset(socket.inet_ntoa(int(word, 16).to_bytes(4, sys.byteorder)) for word in words)


def rows_of_listeners(table: Path) -> Iterator[list[str]]:
    """Return the rows of listening sockets from a process's table `net/tcp` or `net/tcp6`.

    They stand before those of connections, of which there may be tens of thousands.
    """
    with table.open(encoding="ascii") as lines:
        next(lines)
        for row in map(str.split, lines):
            if row[3] != _LISTEN:
                return
            yield row


def listeners() -> tuple[Listener, ...]:
    """Return the TCP sockets that listen on IPv4 addresses of this machine."""
    found = psutil.net_connections("tcp4")
    return tuple(
        Listener(each.laddr.ip, each.laddr.port, each.pid)
        for each in found
        if each.laddr and each.status == psutil.CONN_LISTEN
    )


def _free_port(address: str, usual: int) -> int:
    for port in range(usual, usual + _PORT_TRIES):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address, port))
            except OSError:
                continue
            return port
    raise NoNetworkError(f"no port from {usual} to {usual + _PORT_TRIES - 1} is free on {address}")
