"""Addresses for real agents and proxies: each test gets loopback addresses that no other process uses.

Every agent of a cluster needs the same two ports (gossip 7946, RPC 7373), so nodes differ in their address and not in
their port. Linux answers on all of 127.0.0.0/8. A process starts at a place that its pid gives, far from that of the
next pid, and never hands out an address twice: a dead agent's neighbours may still gossip with the address for a while.
Two pids can give the same place, so a process reserves the block of addresses that it is handing out.

Ports are handed out in the same way, from below the range that the kernel chooses from. A port that the kernel chose
could be given out again, to a second call or to a client's connection, before its server listens on it.
"""

import itertools
import os
import socket
import threading
from collections.abc import Iterator

GOSSIP_PORT = 7946
RPC_PORT = 7373

_BLOCKS = 256
_PER_BLOCK = 254
_TRIES = 20_000
"""More than a benchmark of another process holds in a row."""

_STRIDE = 37
"""The number of blocks between two processes with consecutive pids."""

_PORTS = range(20_000, 32_768)
_PORT_STRIDE = 1_571
"""The number of ports between two processes with consecutive pids."""

_counters: dict[tuple[int, int], Iterator[int]] = {}


class _Reservation:
    """The block that a process holds, as the name of an abstract socket: the kernel frees it when the process ends."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._block: int | None = None
        self._descriptor: int | None = None

    def move_to(self, block: int) -> bool:
        """Hold this block instead of the last one. Return False if another process holds it."""
        with self._lock:
            if block == self._block:
                return True
            with socket.socket(socket.AF_UNIX) as holder:
                try:
                    holder.bind(f"\0rosterd-testbed-block-{block}")
                except OSError:
                    return False
                if self._descriptor is not None:
                    os.close(self._descriptor)
                self._block, self._descriptor = block, holder.detach()
            return True


_reservations: dict[int, _Reservation] = {}
"""By pid, since a fork needs a block of its own."""


def own_numbers(stride: int) -> Iterator[int]:
    """Return this process's counter that begins at its pid times `stride`. A fork does not continue its parent's."""
    pid = os.getpid()
    return _counters.setdefault((pid, stride), itertools.count(pid * stride))


def free_address(*ports: int) -> str:
    """Return an address of 127.77.0.0/16 on which every one of `ports` is free, and both of Serf's.

    Raises:
        RuntimeError: all addresses that were tried were taken.
    """
    wanted = (GOSSIP_PORT, RPC_PORT, *ports)
    reservation = _reservations.setdefault(os.getpid(), _Reservation())
    for number in itertools.islice(own_numbers(_STRIDE * _PER_BLOCK), _TRIES):
        block, host = divmod(number % (_BLOCKS * _PER_BLOCK), _PER_BLOCK)
        address = f"127.77.{block}.{host + 1}"
        if reservation.move_to(block) and all(is_free(address, port) for port in wanted):
            return address
    raise RuntimeError(f"no free address in {_TRIES} tries")


def free_port(address: str = "127.0.0.1") -> int:
    """Return a TCP port that is free on `address`, and that no recent call has returned.

    Raises:
        RuntimeError: no port could be bound.
    """
    for number in itertools.islice(own_numbers(_PORT_STRIDE), len(_PORTS)):
        port = _PORTS[number % len(_PORTS)]
        if is_free(address, port):
            return port
    raise RuntimeError(f"no free port on {address}")


def is_free(address: str, port: int) -> bool:
    """True if a server can listen on TCP `port` of `address` now."""
    with socket.socket(_family(address), socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError:
            return False
        return True


def _family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET
