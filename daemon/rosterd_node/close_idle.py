"""`python -m rosterd_node.close_idle PID SOCKET`: ends a stopping HAProxy as soon as it has no request left.

With `option idle-close-on-response`, a graceful stop waits for the timeout of each idle connection, and browsers always
leave some. Meanwhile the ports are closed, and a container that replaces this one cannot start. PID is HAProxy's master
process, and SOCKET its socket, which still reaches the workers.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import socket
import sys
import time

POLL_S = 0.1
IDLE_POLLS = 2
"""The end of a response may still be in HAProxy's buffer when its stream is gone."""

_WORKER = re.compile(r"^(\d+) +worker ", re.MULTILINE)
_CLIENTS_STREAM = re.compile(r"^0x\w+: .* fe=(?!GLOBAL )", re.MULTILINE)


def is_idle(master_socket: str) -> bool:
    """Return True if no worker has a stream but that of this question. Raises OSError once the master is gone."""
    answers = (_ask(master_socket, f"@!{pid} show sess") for pid in _WORKER.findall(_ask(master_socket, "show proc")))
    return all(answer.startswith("0x") and not _CLIENTS_STREAM.search(answer) for answer in answers)


def _ask(path: str, command: str) -> str:
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile(encoding="latin-1") as reader:
        connection.settimeout(5)
        connection.connect(path)
        connection.sendall(f"{command}\n".encode())
        connection.shutdown(socket.SHUT_WR)
        return reader.read()


def main(pid: int, master_socket: str) -> None:
    """Wait until HAProxy is idle, and end it. If it cannot be asked, it has ended, or supervisord's timer ends it."""
    with contextlib.suppress(OSError):
        idle_polls = 0
        while idle_polls < IDLE_POLLS:
            time.sleep(POLL_S)
            os.kill(pid, 0)  # after a crash, the socket is that of the next HAProxy
            idle_polls = idle_polls + 1 if is_idle(master_socket) else 0
        os.kill(pid, signal.SIGTERM)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
