"""Connections that have to outlast a change of the balancer: a slow response, a WebSocket, and a kept connection."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path

from testbed.containers.hosts import Host
from testbed.containers.lab import Stranger
from testbed.containers.quick_start import Response
from testbed.polling import until

SITE = "lasting"
POSTS_PER_S = 5
MAX_POSTS = 5000
REQUEST_TIMEOUT_S = 40.0

_APP = Path(__file__).with_name("apps") / "lasting.py"
_UPGRADE = {"Connection": "upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}
_PING = b"\x89\x80mask"


def start_lasting_app(host: Host, image: str) -> None:
    """Start the application, with the Python of an image of `no-shell`."""
    options = (f"--name={SITE}", f"--label=rosterd.hosts={SITE}", f"--volume={_APP}:/lasting.py:ro")
    host.docker("run", "--detach", *options, image, "/usr/bin/python3.13", "-S", "/lasting.py")


@contextmanager
def lasting_connections(client: Stranger, address: str) -> Iterator[list[Response]]:
    """Hold the connections meanwhile. The list has their outcomes afterwards."""
    until(lambda: client.get(address, f"{SITE}/").status == 200, f"the site {SITE}", every_s=0.2)
    outcomes: list[Response] = []
    stop = threading.Event()
    with ExitStack() as stack:
        slow, websocket, kept = (
            stack.enter_context(closing(HTTPConnection(address, timeout=REQUEST_TIMEOUT_S))) for _ in range(3)
        )
        thread = stack.enter_context(client.thread())
        download = thread.submit(_send, slow, "GET", "/slow").result()
        assert thread.submit(_send, websocket, "GET", "/echo", **_UPGRADE).result().status == 101
        posts = thread.submit(_keep_posting, kept, stop)
        try:
            yield outcomes
        finally:
            stop.set()
        client.get(address, f"{SITE}/release")
        outcomes += posts.result()
        outcomes.append(_outcome("GET", partial(_read, download)))
        outcomes.append(_outcome("GET", partial(_ping, websocket.sock)))


def _keep_posting(connection: HTTPConnection, stop: threading.Event) -> list[Response]:
    """The connection is opened again only after a response that announces its end."""
    outcomes: list[Response] = []
    while len(outcomes) < MAX_POSTS and not stop.wait(1 / POSTS_PER_S):
        outcomes.append(_outcome("POST", lambda: _read(_send(connection, "POST", "/"))))
        if not outcomes[-1].status:
            connection.close()
    return outcomes


def _send(connection: HTTPConnection, method: str, path: str, **headers: str) -> HTTPResponse:
    connection.request(method, path, headers={"Host": SITE, **headers})
    return connection.getresponse()


def _read(response: HTTPResponse) -> int:
    response.read()
    return response.status


def _ping(websocket: socket.socket) -> int:
    websocket.sendall(_PING)
    if websocket.recv(len(_PING)) != _PING:
        raise ConnectionError("the WebSocket was closed")
    return 200


def _outcome(method: str, exchange: Callable[[], int]) -> Response:
    began_at = time.monotonic()
    try:
        return Response(method, exchange(), "", time.monotonic() - began_at)
    except (OSError, HTTPException) as error:
        return Response(method, 0, repr(error), time.monotonic() - began_at)
