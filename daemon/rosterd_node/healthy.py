"""Checks whether a program answers, for HEALTHCHECK. It starts fast and needs only the standard library.

    python -S -m rosterd_node.healthy http://127.0.0.1:3000/      200 is healthy
    python -S -m rosterd_node.healthy tcp://127.0.0.1:2514        a program that listens is healthy

Exit codes: 0 healthy, 1 not healthy, with the reason on standard error.
"""

from __future__ import annotations

import errno
import socket
import sys
from urllib.parse import urlsplit

ANSWER_S = 2.0
MAX_LINE = 1024


def problem_with(url: str) -> str:
    """Return the reason why the program is not healthy; empty if it is."""
    parts = urlsplit(url)
    try:
        if parts.scheme == "tcp":
            # No connection is made, because each one without data would be an error in the program's log.
            is_healthy = _is_listened_on(parts.hostname or "", parts.port or 0)
            return "" if is_healthy else f"{url}: no program listens"
        status = _status(parts.hostname or "", parts.port or 80, parts.path or "/")
    except OSError as error:
        return f"{url}: {error}"
    return "" if status == 200 else f"{url}: status {status}"


def _is_listened_on(host: str, port: int) -> bool:
    """Return True if a program listens on this port: the kernel then refuses it to others."""
    with socket.socket() as trial:
        trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # without this option, ended connections count too
        try:
            trial.bind((host, port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False


def _status(host: str, port: int, path: str) -> int:
    """Send a request, and return its status. `http.client` is slow to import, and the check runs every 5 s."""
    method = "HEAD" if path == "/" else "GET"  # HAProxy's check sends HEAD too, and it changes no session
    name = f"[{host}]" if ":" in host else host
    authority = name if port == 80 else f"{name}:{port}"
    with socket.create_connection((host, port), ANSWER_S) as connection, connection.makefile("rb") as response:
        connection.sendall(f"{method} {path} HTTP/1.1\r\nHost: {authority}\r\n\r\n".encode())
        line = response.readline(MAX_LINE)
        match line.split():
            case [version, status, *_] if version.startswith(b"HTTP/") and status.isdigit():
                while response.readline(MAX_LINE).strip():
                    pass  # a server would log an error if it could not send its headers
                return int(status)
    raise ConnectionError(f"the response is not HTTP: {line!r}" if line else "closed without a response")


if __name__ == "__main__":
    problem = problem_with(sys.argv[1])
    sys.stderr.write(problem and f"{problem}\n")
    sys.exit(1 if problem else 0)
