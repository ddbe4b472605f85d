"""One client connection of the admin server: its state, deadlines and rate limit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Protocol

from aiohttp import web
from aiohttp.web_request import BaseRequest

from rosterd import __version__
from rosterd.admin.http.contract import MARK

# The pace of the admin interface: the event loop serves at most one visitor per interval, in order of arrival.
#
# Visitors share the event loop with the control loop. Without a pace, a hundred visitors that poll would fill each
# iteration of the event loop with a hundred answers, and a change of the cluster needs some dozens of iterations to
# reach
# HAProxy. With the pace, one iteration serves at most one visitor, however many there are. A single visitor does not
# wait.

INTERVAL_S = 0.001
"""The minimum time between two turns; one answer takes about a third of it."""


class RateLimiter:
    """Gives turns at least `interval_s` apart; `clock` is monotonic seconds."""

    def __init__(self, clock: Callable[[], float], interval_s: float = INTERVAL_S) -> None:
        """Start with the first turn available at once."""
        self._clock = clock
        self._interval_s = interval_s
        self._line = asyncio.Lock()
        self._next_at = float("-inf")

    async def turn(self) -> None:
        """Wait for a turn; callers get their turns in the order of their calls."""
        async with self._line:
            wait_s = self._next_at - self._clock()
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            self._next_at = self._clock() + self._interval_s


# One connection of the admin interface: the state of its visitor, and the deadline of that state.
#
# A visitor is *silent* until its first byte, *sending a head* until the head of its request is complete, *asking* until
# its answer is finished, and then *idle* until its next byte. Rules:
#
# - The head of a request has a deadline of seconds. It counts from the connection for the first request, and from the
#   first byte for later ones.
# - An idle connection has a longer deadline. A request that is being answered has none here: see connections.py.
# - The daemon reads the head of one request, and nothing else until its answer is finished. If there is more, such as a
#   body or further requests, the connection is closed after the answer. Parsing what no request here needs would take
#   the
#   event loop's time.
# - A malformed request gets a response without the library's name and version, and the connection is closed.

LINGERING_S = 1.0
"""How long a client that sends a body may read its answer before the connection is closed, in seconds."""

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


class VisitorRegistry(Protocol):
    """Keeps the visitors whose connections are open."""

    def add(self, visitor: ClientConnection) -> None:
        """Add a visitor whose connection was accepted."""

    def remove(self, visitor: ClientConnection) -> None:
        """Remove a visitor whose connection has ended."""


class ClientConnection(web.RequestHandler):
    """aiohttp's protocol of one connection, with the visitor's state and its deadlines."""

    __slots__ = (
        "_end_of_piece",
        "_has_asked",
        "_has_head",
        "_registry",
        "_timeouts",
        "_timer",
        "closes_after_answer",
        "is_asking",
        "is_following",
        "is_sending_head",
        "sent",
        "since",
    )

    def __init__(self, server: web.Server, registry: VisitorRegistry, timeouts: RequestTimeouts) -> None:
        """Let `server` answer the requests; `registry` has the visitor while its connection is open."""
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
        self.closes_after_answer = False
        """True if the visitor sends more than the head of a request."""
        self.is_asking = False
        self.is_following = False
        """True while a stream of events is sent."""
        self.is_sending_head = False
        """True if the visitor has sent a byte since it connected, or since its last answer."""
        self.since = self._loop.time()
        """When the present state began, in the loop's time."""
        self.sent = 0
        """Number of bytes of long answers that were written to the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the visitor and start the deadline of its first request head."""
        super().connection_made(transport)
        self.since = self._loop.time()
        self._registry.add(self)
        self._watch()

    def connection_lost(self, exc: BaseException | None) -> None:
        """Cancel the timer and unregister the visitor."""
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
        self.closes_after_answer = True
        if self.transport is not None:
            self.transport.pause_reading()

    def begin(self, request: BaseRequest) -> None:
        """Record that the head is complete and its request is being answered."""
        self.is_asking = self._has_asked = True
        self.since = self._loop.time()
        if request.body_exists:
            self._leave_rest_unread()

    def follow(self) -> None:
        """Record that the answer is an endless stream of events."""
        self.is_following = True

    def note_sent(self, size: int) -> None:
        """Count bytes of a long answer that are written to the connection."""
        self.sent += size

    def end(self) -> None:
        """Record that the request is answered."""
        self.is_asking = self.is_following = self.is_sending_head = self._has_head = False
        if self.closes_after_answer:
            self.close()
        self.since = self._loop.time()
        self._watch()

    def unread(self) -> int:
        """Return the number of bytes of answers that the visitor has not read yet."""
        return 0 if self.transport is None else self.transport.get_write_buffer_size()

    def cut_off(self) -> None:
        """Close the connection at once and discard the unread part of its answer."""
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
        """Log the error, answer and close the connection. aiohttp's own answer would have its name and version."""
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


def visitor_of(request: web.BaseRequest) -> ClientConnection:
    """Return the visitor that sent a request."""
    visitor = request.protocol
    if not isinstance(visitor, ClientConnection):
        raise TypeError("the request did not arrive over the admin interface's own protocol")
    return visitor


MakeVisitor = Callable[[], ClientConnection]
