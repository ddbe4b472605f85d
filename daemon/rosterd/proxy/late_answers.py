"""Reads and discards the responses that nobody waits for any more, after a deadline or a cancellation.

HAProxy 3.2.26 crashes soon after a client has disconnected within a long response to `show servers state`. So such a
connection stays open until HAProxy closes it, however late. Threads read, since the event loop may be about to end.
"""

import atexit
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

MAX_CONNECTIONS: Final = 32
"""More than a frozen HAProxy lets queue up at its socket by default."""

WAIT_AT_EXIT_S: Final = 1.0

_CHUNK: Final = 64 * 1024
_THREAD_NAME: Final = "late answer"


def read_to_end(duplicate: Callable[[], socket.socket], max_bytes: int) -> None:
    """Keep a duplicate of a connection, and discard what arrives in the background."""
    if len(_readers()) >= MAX_CONNECTIONS:
        return
    with suppress(OSError, RuntimeError):  # the process has run out of files or threads
        threading.Thread(target=_discard, args=(duplicate(), max_bytes), name=_THREAD_NAME, daemon=True).start()


def _discard(connection: socket.socket, max_bytes: int) -> None:
    with connection, suppress(OSError):
        connection.settimeout(None)
        while max_bytes > 0 and (chunk := connection.recv(_CHUNK)):
            max_bytes -= len(chunk)


def _readers() -> list[threading.Thread]:
    return [each for each in threading.enumerate() if each.name == _THREAD_NAME]


@atexit.register
def _wait_for_readers() -> None:
    give_up_at = time.monotonic() + WAIT_AT_EXIT_S
    for reader in _readers():
        reader.join(max(0.0, give_up_at - time.monotonic()))
