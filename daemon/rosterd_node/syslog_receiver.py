"""`python -m rosterd_node.syslog_receiver SOCKET FILE`: writes the datagrams of a local syslog socket to a file.

HAProxy sends its access log as datagrams and never waits. This program receives them on a machine without a syslog
daemon. It writes a line for each datagram, which begins with the time of arrival (`2026-01-31T10:20:30.123Z`), and
moves a large file to `FILE.1`. It has no queue and no forwarding, which are the work of a real syslog daemon. After
SIGTERM it writes the datagrams that have arrived, and ends.
"""

from __future__ import annotations

import contextlib
import re
import select
import signal
import socket
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

LARGEST_DATAGRAM = 65_536
LARGEST_FILE = 32 * 1024 * 1024
EXIT_USAGE = 2

# The priority and the sender's own time, which is too coarse for the order of lines of several programs.
_HEADER = re.compile(r"<[0-9]{1,3}>(?:[A-Z][a-z]{2} [ 0-9][0-9] [0-9]{2}:[0-9]{2}:[0-9]{2} )?")


def line_of(datagram: bytes, arrived: datetime) -> str:
    """Return the line for a datagram, which may have any bytes."""
    text = _HEADER.sub("", datagram.decode("utf-8", "replace"), count=1).rstrip("\n\0")
    shown = "".join(letter if letter.isprintable() else "?" for letter in text)
    time = arrived.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    return f"{time} {shown}\n"


def receive(path: Path, file: Path) -> None:
    """Write all datagrams that arrive before SIGTERM."""
    path.unlink(missing_ok=True)  # left by an earlier process
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(str(path))
        path.chmod(0o622)  # each user with access to the directory may log, as with /dev/log
        datagrams = _datagrams(receiver, _readable_after_sigterm())
        while _write_until_large(datagrams, file):
            file.replace(file.with_name(file.name + ".1"))


def _readable_after_sigterm() -> socket.socket:
    """Stop SIGTERM from ending the process, and return a socket that becomes readable after the signal."""
    ours, theirs = socket.socketpair()
    theirs.setblocking(False)
    signal.set_wakeup_fd(theirs.detach())
    signal.signal(signal.SIGTERM, lambda _number, _frame: None)
    return ours


def _datagrams(receiver: socket.socket, end: socket.socket) -> Iterator[bytes]:
    """Yield the datagrams that arrive. After `end` is readable, only those that have arrived already follow."""
    receiver.setblocking(False)
    is_ending = False
    while True:
        try:
            datagram = receiver.recv(LARGEST_DATAGRAM)
        except BlockingIOError:
            if is_ending:
                return
            is_ending = end in select.select([receiver, end], [], [])[0]
        else:
            yield datagram


def _write_until_large(datagrams: Iterator[bytes], file: Path) -> bool:
    """Write a line for each datagram; return False after the last one. A line that finds no room is lost."""
    with file.open("ab", buffering=0) as log:
        for datagram in datagrams:
            with contextlib.suppress(OSError):
                log.write(line_of(datagram, datetime.now(UTC)).encode())
            if log.tell() >= LARGEST_FILE:
                return True
    return False


def main(arguments: list[str]) -> None:
    """Receive datagrams until a signal arrives."""
    if len(arguments) != 2:
        sys.stderr.write("usage: python -m rosterd_node.syslog_receiver SOCKET FILE\n")
        sys.exit(EXIT_USAGE)
    receive(Path(arguments[0]), Path(arguments[1]))


if __name__ == "__main__":
    main(sys.argv[1:])
