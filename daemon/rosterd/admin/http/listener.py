"""Accepts connections, with TLS and within the connection limit.

Clients must not be able to exhaust the daemon's descriptors or memory, lock each other out, or delay its shutdown.

- At most `limits.MAX_CONNECTIONS` are open, fewer under a low descriptor limit. To make room, the oldest idle one is
  closed; else one with an incomplete request head; else the one whose response has been unread for longest.
  Responses in progress and event streams are never closed for room: the new connection is.
- A client that reads nothing between two checks is disconnected. A slow one is not.
- Connections are accepted one at a time, rate-limited. Without free descriptors, accepting pauses; asyncio's own
  accept loop would spin and log a traceback for each attempt.
- asyncio creates the protocol only after the TLS handshake, so until then a `Handshake` stands in for it and counts
  as idle. A signature takes the event loop up to 10 ms, so handshakes have a rate limit of their own, in the order
  of the clients' first bytes.
"""

import asyncio
import errno
import socket
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from typing import Protocol

import structlog
from aiohttp import web

from rosterd.admin.http.certificate import ListenerCertificate
from rosterd.admin.http.connection import ClientConnection, MakeClient, RateLimiter, RequestTimeouts
from rosterd.admin.http.limits import ConnectionLimits
from rosterd.system.event_loop import pause
from rosterd.telemetry.events import RateLimit

log = structlog.get_logger(__name__)


INTERVAL_S = 0.02
"""The minimum time between the beginnings of two handshakes."""

CLOSE_WITHIN_S = 1.0
"""How long closing waits for the client's TLS shutdown."""


class HandshakeRegistry(Protocol):
    """Keeps the handshakes that are in progress."""

    def add(self, client: Handshake) -> None:
        """Add a handshake that begins."""

    def remove(self, client: Handshake) -> None:
        """Remove a handshake that has ended."""


class Handshake:
    """A TLS handshake in progress; `make` returns the protocol that takes the connection over afterwards."""

    is_asking = is_following = is_sending_head = False
    sent = 0

    def __init__(
        self,
        connection: socket.socket,
        context: ssl.SSLContext,
        make: MakeClient,
        registry: HandshakeRegistry,
        within_s: float,
        limiter: RateLimiter,
    ) -> None:
        self._registry = registry
        self._loop = asyncio.get_running_loop()
        self.since = self._loop.time()
        self._task = asyncio.create_task(self._run(connection, context, make, within_s, limiter), name="handshake")
        registry.add(self)

    def unread(self) -> int:
        return 0

    def cut_off(self) -> None:
        # Not at once: a task that is cancelled before its first step would leave the connection open.
        self._loop.call_soon(self._task.cancel)

    async def _run(
        self,
        connection: socket.socket,
        context: ssl.SSLContext,
        make: MakeClient,
        within_s: float,
        limiter: RateLimiter,
    ) -> None:
        try:
            with suppress(OSError):  # the client speaks no TLS, wants another certificate, says nothing or has gone
                await _turn(connection, within_s, limiter)
                await self._loop.connect_accepted_socket(
                    make,
                    connection,
                    ssl=context,
                    ssl_handshake_timeout=within_s,
                    ssl_shutdown_timeout=CLOSE_WITHIN_S,
                )
        finally:
            self._registry.remove(self)


async def _turn(connection: socket.socket, within_s: float, limiter: RateLimiter) -> None:
    """Wait for the client's first byte, then for the rate limiter. Closes the connection on failure."""
    try:
        async with asyncio.timeout(within_s):
            await _first_byte(connection)
            await limiter.turn()
    except BaseException:
        connection.close()
        raise


async def _first_byte(connection: socket.socket) -> None:
    """Wait until the client has sent something, or has gone."""
    loop = asyncio.get_running_loop()
    arrived = asyncio.Event()
    loop.add_reader(connection, arrived.set)
    try:
        await arrived.wait()
    finally:
        loop.remove_reader(connection)


EXHAUSTED = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})
EXHAUSTED_S = 0.2
"""How long accepting pauses when no descriptor is left."""


class Admission(Protocol):
    """Decides if a new connection is accepted."""

    def has_room(self) -> bool:
        """Return True if another connection may be accepted; close an old one for it if that is necessary."""

    def accept_failed(self, error: OSError) -> None:
        """Close one connection after the process could not accept another."""


Greet = Callable[[socket.socket], Awaitable[object]]
"""Sets up an accepted connection; raises OSError if the peer has already closed it."""


def greet_with(make: MakeClient) -> Greet:
    return lambda connection: asyncio.get_running_loop().connect_accepted_socket(make, connection)


async def accept_connections(listener: socket.socket, greet: Greet, admission: Admission, limiter: RateLimiter) -> None:
    loop = asyncio.get_running_loop()
    while True:
        await limiter.turn()
        try:
            connection, _ = await loop.sock_accept(listener)
        except OSError as error:
            if error.errno in EXHAUSTED:
                admission.accept_failed(error)
                await asyncio.sleep(EXHAUSTED_S)
            continue  # other errors, such as ECONNABORTED, concern that one connection only
        if not admission.has_room():
            connection.close()
            continue
        try:
            connection.setblocking(False)
            await greet(connection)
        except OSError:
            connection.close()  # the peer has already closed it


class Connection(Protocol):
    """What the registry needs to know of a `ClientConnection` or a `Handshake`."""

    @property
    def is_asking(self) -> bool:
        """True while a request is answered."""

    @property
    def is_following(self) -> bool:
        """True while a stream of events is sent."""

    @property
    def is_sending_head(self) -> bool:
        """True while the head of a request is incomplete."""

    @property
    def since(self) -> float:
        """When the present state began, in the loop's time."""

    @property
    def sent(self) -> int:
        """Number of bytes of long responses that were written to the connection."""

    def unread(self) -> int:
        """Return the number of bytes of responses that the client has not read yet."""

    def cut_off(self) -> None:
        """Close the connection at once."""


def client_to_close(clients: Iterable[Connection]) -> Connection | None:
    """Return the client whose connection is closed to make room; None if every client is served and reads."""
    present = tuple(clients)
    if without_request := [client for client in present if not client.is_asking]:
        return min(without_request, key=lambda client: (client.is_sending_head, client.since))
    behind = [client for client in present if not client.is_following and client.unread()]
    return min(behind, key=lambda client: client.since, default=None)


class Clients:
    """The open connections of the admin interface."""

    def __init__(self, max_connections: int) -> None:
        self._max = max_connections
        self._present: set[Connection] = set()
        self._lines = RateLimit()

    def add(self, client: Connection) -> None:
        self._present.add(client)

    def remove(self, client: Connection) -> None:
        self._present.discard(client)

    def has_room(self) -> bool:
        return len(self._present) < self._max or self.make_room()

    def make_room(self) -> bool:
        """Close one connection; return False if none may be closed."""
        client = client_to_close(self._present)
        suppressed = self._lines.admit(time.monotonic())
        if suppressed is not None:
            log.warning(
                "visitors.crowded",
                connections=len(self._present),
                suppressed=suppressed,
                effect="the new connection is closed" if client is None else "the oldest idle connection is closed",
            )
        if client is None:
            return False
        self._present.discard(client)
        client.cut_off()
        return True

    def accept_failed(self, error: OSError) -> None:
        """Close one connection after the process could not accept another because it has no descriptor left."""
        suppressed = self._lines.admit(time.monotonic())
        if suppressed is not None:
            log.warning(
                "visitors.not_accepted",
                error=str(error),
                suppressed=suppressed,
                effect=f"no connection is accepted for {EXHAUSTED_S:g} s; the oldest idle connection is closed",
            )
        if (client := client_to_close(self._present)) is not None:
            self._present.discard(client)
            client.cut_off()

    def cut_off_handshakes(self) -> None:
        """Close the connections whose TLS handshake is not complete."""
        for each in tuple(self._present):
            if isinstance(each, Handshake):
                each.cut_off()

    async def cut_off_stalled_readers(self, interval_s: float) -> None:
        """Disconnect clients that have read nothing of their responses for `interval_s`. Runs until it is cancelled."""
        read: dict[Connection, int] = {}
        while True:
            await pause(interval_s)
            before = read
            read = {}
            for client in tuple(self._present):
                if not (unread := client.unread()):
                    continue
                read[client] = client.sent - unread
                if read[client] <= before.get(client, read[client] - 1):
                    client.cut_off()


@asynccontextmanager
async def accepting(
    sockets: Iterable[socket.socket],
    app: web.Application,
    limits: ConnectionLimits,
    certificate: ListenerCertificate | None,
) -> AsyncIterator[None]:
    """Serve the connections of listening sockets until the context exits. With a certificate, they speak TLS."""
    runner = web.AppRunner(app, access_log=None, handle_signals=False, shutdown_timeout=limits.stop_s)
    await runner.setup()
    server = runner.server
    if server is None:
        raise AssertionError("the runner has a server after setup()")
    clients = Clients(limits.max_connections)
    timeouts = RequestTimeouts(limits.head_s, limits.idle_s)

    def make() -> ClientConnection:
        return ClientConnection(server, clients, timeouts)

    greet = greet_with(make) if certificate is None else _secure_greeting(certificate, make, clients, limits.head_s)
    limiter = RateLimiter(time.monotonic)
    parts = [
        asyncio.create_task(accept_connections(each, greet, clients, limiter), name="visitors") for each in sockets
    ]
    parts.append(asyncio.create_task(clients.cut_off_stalled_readers(limits.read_check_interval_s), name="readers"))
    if certificate is not None:
        parts.append(asyncio.create_task(certificate.follow(), name="certificate"))
    try:
        try:
            yield
        finally:
            for part in parts:
                part.cancel()
            clients.cut_off_handshakes()
            await asyncio.gather(*parts, return_exceptions=True)
    finally:
        await runner.cleanup()


def _secure_greeting(certificate: ListenerCertificate, make: MakeClient, clients: Clients, within_s: float) -> Greet:
    limiter = RateLimiter(time.monotonic, INTERVAL_S)

    async def greet(connection: socket.socket) -> None:
        Handshake(connection, certificate.context, make, clients, within_s, limiter)

    return greet
