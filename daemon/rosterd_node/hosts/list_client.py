"""Requests a host's list, for a balancer or another host.

It speaks HTTP/1.0, whose response ends with the connection. `http.client` parses that, which costs a host 0.5 MiB.
"""

from __future__ import annotations

import asyncio
import io
import re
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse
from typing import TYPE_CHECKING, NamedTuple, cast

from rosterd_node.hosts import listing, tls

if TYPE_CHECKING:
    from socket import socket
    from ssl import SSLContext

MAX_HEAD_BYTES = 8192

_ETAG = re.compile(r'"[!#-~]*"')
"""Any other is dropped, since the next request repeats it."""


class Response(NamedTuple):
    """The host's newest list and its tag. The body is empty if the client has that list already."""

    body: bytes
    etag: str


async def connect(
    address: str, port: int, key: str, context: SSLContext
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to a host that proves to have the gossip key, for which `context` was made. Raises OSError."""
    return await asyncio.open_connection(address, port, ssl=context, server_hostname=tls.server_name(key))


async def request_list(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, etag: str = "") -> Response:
    """Request the list, and close the connection. With an `etag`, the host waits a while for another list.

    Raises OSError or ListError. A list that is cut short or too long is left for `listing.decode` to refuse.
    """
    condition = f"If-None-Match: {etag}\r\n" if etag else ""
    try:
        writer.write(f"GET {listing.PATH} HTTP/1.0\r\n{condition}\r\n".encode())
        received = await reader.readexactly(MAX_HEAD_BYTES + listing.MAX_BYTES + 1)
    except asyncio.IncompleteReadError as whole:
        received = whole.partial
    finally:
        writer.transport.abort()
    return parse_response(received, etag)


def parse_response(received: bytes, known_etag: str) -> Response:
    """Return the response to a request with this tag, or with none. Raises ListError if it has no list."""
    if not received:
        raise listing.ListError("the host has closed the connection without a response")
    try:
        response = HTTPResponse(cast("socket", _Received(received)))
        response.begin()
        body = response.read(listing.MAX_BYTES + 1)
    except (HTTPException, ValueError):
        raise listing.ListError("the response is not HTTP") from None
    if response.status == HTTPStatus.NOT_MODIFIED and known_etag:
        return Response(b"", known_etag)
    if response.status != HTTPStatus.OK:
        raise listing.ListError(f"the response has the status {response.status}")
    if not body:
        raise listing.ListError("the response is empty")
    etag = response.getheader("ETag", "")
    return Response(body, etag if _ETAG.fullmatch(etag) else "")


class _Received(NamedTuple):
    """Stands for the socket, since `HTTPResponse` would block on a real one."""

    content: bytes

    def makefile(self, _mode: str) -> io.BytesIO:
        return io.BytesIO(self.content)
