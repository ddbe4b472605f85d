"""Waiting for many sockets with a timeout in microseconds, for the load generator and the web servers.

asyncio takes about 100 microseconds for a request, which at 3,000 requests a second would be a third of a core on each
side. These processes share two cores with the measured programs. The timeout of `epoll` is in milliseconds, which is
too coarse for that rate. An epoll object is a file too, and the timeout of `select` is in microseconds.
"""

import select
import signal
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import socket

READABLE = select.EPOLLIN
WRITABLE = select.EPOLLOUT


class Poller:
    """Watches sockets by their file descriptors."""

    def __init__(self) -> None:
        self._epoll = select.epoll()

    def watch(self, file: socket.socket | int, events: int = READABLE) -> None:
        """Watch a file for these events."""
        self._epoll.register(file, events)

    def change(self, file: socket.socket | int, events: int) -> None:
        """Watch a file for other events."""
        self._epoll.modify(file, events)

    def forget(self, file: socket.socket | int) -> None:
        """Stop watching a file. A closed file is removed automatically."""
        self._epoll.unregister(file)

    def ready(self, wait_s: float | None) -> list[tuple[int, int]]:
        """Return the files that are ready, after `wait_s` seconds at the latest. `None` means no timeout."""
        if wait_s is None or wait_s > 0:
            select.select([self._epoll], [], [], wait_s)
        return self._epoll.poll(0)


def ignore_interrupt() -> None:
    """Ignore Ctrl-C, which reaches the whole process group.

    The parent closes the standard input to end this process.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)
