"""One client connection of the admin interface, with its deadlines, and the rate limiter of all clients.

A client is silent until its first byte, then sends a request head, waits for the response, and is idle again.

- The request head has a deadline of seconds, counted from the connection for the first request and from the first
  byte for later ones. An idle connection has a longer one. `listener` watches responses in progress.
- Nothing beyond one request head is read until its response is sent. After a body or pipelined requests the
  connection is closed: no route needs them, and parsing them would take the event loop's time.
- A malformed request gets a response without the library's name and version, and the connection is closed.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Protocol

from aiohttp import web
from aiohttp.web_request import BaseRequest

from rosterd import __version__
from rosterd.admin.http.contract import MARK

INTERVAL_S = 0.001
"""Minimum time between two requests; a cached response takes about a third of it."""


class RateLimiter:
    """Lets callers pass at least `interval_s` apart, in order of arrival; `clock` is monotonic seconds.

    Clients share the event loop with the control loop, and a cluster change needs dozens of its iterations to
    reach HAProxy. Without this limit, each iteration could serve a hundred polling clients first. A lone client
    never waits.
    """

    def __init__(self, clock: Callable[[], float], interval_s: float = INTERVAL_S) -> None:
        self._clock = clock
        self._interval_s = interval_s
        self._line = asyncio.Lock()
        self._next_at = float("-inf")

    async def turn(self) -> None:
        async with self._line:
            wait_s = self._next_at - self._clock()
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            self._next_at = self._clock() + self._interval_s


LINGERING_S = 1.0
"""How long a client that sends a body may read its response before the connection is closed, in seconds."""

END_OF_HEAD = b"\r\n\r\n"

HEADERS = {
    MARK: __version__,
    "X-Content-Type-Options": "nosniff",
    "Cross-Origin-Resource-Policy": "same-origin",
}
"""Headers of every response."""


@dataclass(frozen=True, slots=True)
class RequestTimeouts:
    """How long a request head may take, and how long a connection may be idle, in seconds."""

    head_s: float
    idle_s: float


class ClientRegistry(Protocol):
    """Keeps the clients whose connections are open."""

    def add(self, client: ClientConnection) -> None:
        """Add a client whose connection was accepted."""

    def remove(self, client: ClientConnection) -> None:
        """Remove a client whose connection has ended."""


class ClientConnection(web.RequestHandler):
    """aiohttp's protocol, with the connection's state and deadlines."""

    __slots__ = (
        "_end_of_piece",
        "_has_asked",
        "_has_head",
        "_registry",
        "_timeouts",
        "_timer",
        "closes_after_response",
        "is_asking",
        "is_following",
        "is_sending_head",
        "sent",
        "since",
    )

    def __init__(self, server: web.Server, registry: ClientRegistry, timeouts: RequestTimeouts) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            access_log=None,  # type: ignore[arg-type]  # None switches it off
            keepalive_timeout=timeouts.idle_s,
            lingering_time=LINGERING_S,
        )
        self._registry = registry
        self._timeouts = timeouts
        self._timer: asyncio.TimerHandle | None = None
        self._has_asked = False
        self._has_head = False
        self._end_of_piece = b""
        self.closes_after_response = False
        """True if the client sends more than the head of a request."""
        self.is_asking = False
        self.is_following = False
        """True while a stream of events is sent."""
        self.is_sending_head = False
        """True if the client has sent a byte since it connected, or since its last response."""
        self.since = self._loop.time()
        """When the present state began, in the loop's time."""
        self.sent = 0
        """Number of bytes of long responses that were written to the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.since = self._loop.time()
        self._registry.add(self)
        self._watch()

    def connection_lost(self, exc: BaseException | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._registry.remove(self)
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Pass the head of one request on to aiohttp, and stop reading if there is more."""
        if not data:  # aiohttp itself asks for the next step of its parser
            super().data_received(data)
            return
        if self._has_head:
            self._leave_rest_unread()
            return
        if not self.is_sending_head:
            if self._has_asked:
                self.since = self._loop.time()  # the first head's deadline counts from the connection instead
            self.is_sending_head = True
            self._watch()
        head, rest = self._split(data)
        if head:
            super().data_received(head)
        if rest:
            self._leave_rest_unread()

    def _split(self, data: bytes) -> tuple[bytes, bytes]:
        """Return the part of `data` that belongs to the head of the request, and the part behind it."""
        if not self._end_of_piece:
            data = data.lstrip(b"\r\n")  # blank lines before a request have no meaning
        found = (self._end_of_piece + data).find(END_OF_HEAD)
        self._has_head = found >= 0
        if not self._has_head:
            self._end_of_piece = (self._end_of_piece + data)[1 - len(END_OF_HEAD) :]
            return data, b""
        length = found + len(END_OF_HEAD) - len(self._end_of_piece)
        self._end_of_piece = b""
        return data[:length], data[length:]

    def _leave_rest_unread(self) -> None:
        self.closes_after_response = True
        if self.transport is not None:
            self.transport.pause_reading()

    def begin(self, request: BaseRequest) -> None:
        """Record that the head is complete and its request is being answered."""
        self.is_asking = self._has_asked = True
        self.since = self._loop.time()
        if request.body_exists:
            self._leave_rest_unread()

    def follow(self) -> None:
        self.is_following = True

    def note_sent(self, size: int) -> None:
        self.sent += size

    def end(self) -> None:
        """Record that the request is answered."""
        self.is_asking = self.is_following = self.is_sending_head = self._has_head = False
        if self.closes_after_response:
            self.close()
        self.since = self._loop.time()
        self._watch()

    def unread(self) -> int:
        """Return the number of response bytes that the client has not read yet."""
        return 0 if self.transport is None else self.transport.get_write_buffer_size()

    def cut_off(self) -> None:
        """Close the connection at once and discard the unread part of its response."""
        if self.transport is not None:
            self.transport.abort()

    def _watch(self) -> None:
        """Make sure that the timer fires no later than the deadline of the present state."""
        deadline = self._deadline()
        if self._timer is not None:
            if self._timer.when() <= deadline:
                return
            self._timer.cancel()
        self._timer = self._loop.call_at(deadline, self._check_deadline)

    def _check_deadline(self) -> None:
        self._timer = None
        if self.is_asking:
            return
        if self._loop.time() >= self._deadline():
            self.force_close()
        else:
            self._watch()

    def _deadline(self) -> float:
        is_idle = self._has_asked and not self.is_sending_head
        return self.since + (self._timeouts.idle_s if is_idle else self._timeouts.head_s)

    def handle_error(
        self, request: BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Log the error, respond and close the connection. aiohttp's own response would have its name and version."""
        response = super().handle_error(request, status, exc, message)
        if self.transport is not None:
            self.transport.write(_plain(HTTPStatus(status)))
        self.force_close()  # the transport first sends what is written; aiohttp sends nothing on a closed connection
        return response


def _plain(status: HTTPStatus) -> bytes:
    body = f"{status.value} {status.phrase}\n"
    lines = {"Content-Type": "text/plain; charset=utf-8", "Content-Length": str(len(body)), **HEADERS}
    head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
    return f"HTTP/1.1 {status.value} {status.phrase}\r\n{head}Connection: close\r\n\r\n{body}".encode()


def client_of(request: web.BaseRequest) -> ClientConnection:
    client = request.protocol
    if not isinstance(client, ClientConnection):
        raise TypeError("the request did not arrive over the admin interface's own protocol")
    return client


MakeClient = Callable[[], ClientConnection]
