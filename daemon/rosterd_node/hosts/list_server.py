"""Serves a host's list to the holders of the gossip key."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import time
from http import HTTPStatus
from typing import TYPE_CHECKING

import h11

from rosterd_node.hosts import listing, tls
from rosterd_node.hosts.readers import Readers

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Collection, Iterable

    from rosterd_node.hosts.twins import Admissions

HANDSHAKE_WITHIN_S = 5.0
EXCHANGE_WITHIN_S = listing.LONG_POLL_S + 10.0
MAX_REQUEST_BYTES = 8192


class ListServer:
    """Responds with 503 until the first list is published, since an empty list would remove all servers."""

    def __init__(self) -> None:
        self.readers = Readers()
        self._body = b""
        self._etag = ""
        self._changed = asyncio.Event()

    def publish(  # noqa: PLR0913  one for each field
        self,
        containers: listing.Listing,
        roles: Collection[str] | None = None,
        *,
        is_alone: bool = False,
        problems: Iterable[listing.Problem] = (),
        stopped: Collection[str] | None = None,
        retired: Iterable[str] = (),
        host: str | None = None,
        admissions: Admissions | None = None,
    ) -> None:
        body = listing.encode(
            containers,
            roles,
            is_alone=is_alone,
            problems=problems,
            stopped=stopped,
            retired=retired,
            host=host,
            admissions=admissions,
        )
        if body != self._body:
            self._body = body
            self._etag = f'"{hashlib.sha256(body).hexdigest()[:32]}"'
            self._changed.set()
            self._changed = asyncio.Event()

    @contextlib.asynccontextmanager
    async def serving(self, address: str, port: int, keys: Callable[[], Iterable[str]]) -> AsyncIterator[None]:
        exchanges: set[asyncio.Task[None]] = set()

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.create_task(self._exchange(reader, writer))
            exchanges.add(task)
            task.add_done_callback(exchanges.discard)
            task.add_done_callback(lambda _: writer.transport.abort())

        server = await asyncio.start_server(
            accept, address, port, ssl=tls.server_context(keys), ssl_handshake_timeout=HANDSHAKE_WITHIN_S
        )
        try:
            yield
        finally:
            server.close()
            for task in exchanges:
                task.cancel()
            await asyncio.gather(*exchanges, return_exceptions=True)

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one request and close, since the next request has to prove a key that is still valid."""
        connection = h11.Connection(h11.SERVER, MAX_REQUEST_BYTES)
        if peer := writer.get_extra_info("peername"):
            self.readers.note(peer[0], time.monotonic())
        with contextlib.suppress(OSError):  # the client is gone, or too slow
            async with asyncio.timeout(EXCHANGE_WITHIN_S):
                try:
                    status = await self._status_for(await _read_request(connection, reader))
                except h11.RemoteProtocolError as error:
                    status = HTTPStatus(error.error_status_hint)
                writer.write(self._response(connection, status))
                writer.close()
                await writer.wait_closed()

    async def _status_for(self, request: h11.Request) -> HTTPStatus:
        """Wait until there is a list that the client lacks, or until the long poll is over."""
        if request.target.partition(b"?")[0] != listing.PATH.encode():
            return HTTPStatus.NOT_FOUND
        if request.method != b"GET":
            return HTTPStatus.NOT_IMPLEMENTED
        known = dict(request.headers).get(b"if-none-match", b"").decode("latin-1")
        if not self._etag or known == self._etag:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(listing.LONG_POLL_S):
                    await self._changed.wait()
        if not self._etag:
            return HTTPStatus.SERVICE_UNAVAILABLE
        if known == self._etag:
            return HTTPStatus.NOT_MODIFIED
        return HTTPStatus.OK

    def _response(self, connection: h11.Connection, status: HTTPStatus) -> bytes:
        headers = [("Connection", "close")]
        body = b""
        if status is HTTPStatus.OK:
            headers += [("Content-Type", "application/json"), ("ETag", self._etag)]
            body = self._body
        if status is not HTTPStatus.NOT_MODIFIED:
            headers.append(("Content-Length", str(len(body))))
        head = h11.Response(status_code=status, reason=status.phrase, headers=headers)
        return connection.send(head) + connection.send(h11.Data(body)) + connection.send(h11.EndOfMessage())


async def _read_request(connection: h11.Connection, reader: asyncio.StreamReader) -> h11.Request:
    while (event := connection.next_event()) is h11.NEED_DATA:
        connection.receive_data(await reader.read(MAX_REQUEST_BYTES))
    if not isinstance(event, h11.Request):
        raise ConnectionResetError("the client has closed the connection without a request")
    return event
