"""Requests a host's list, for a balancer or another host.

It speaks HTTP/1.0, whose response ends with the connection. An HTTP library would take memory on each host, and delay
the start of each balancer.
"""

from __future__ import annotations

import asyncio
import re
from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple

from rosterd_node.hosts import listing, tls

if TYPE_CHECKING:
    from ssl import SSLContext

MAX_HEAD_BYTES = 8192

_STATUS = re.compile(rb"HTTP/1\.[01] ([0-9]{3})\b")
_ETAG = re.compile(rb"^etag: *([!-~]+) *\r?$", re.IGNORECASE | re.MULTILINE)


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
    head, end_of_head, body = received.partition(b"\r\n\r\n")
    status_line = _STATUS.match(head)
    if not status_line or not end_of_head or len(head) + len(end_of_head) > MAX_HEAD_BYTES:
        raise listing.ListError("the response is not HTTP")
    status = int(status_line[1])
    if status == HTTPStatus.NOT_MODIFIED and known_etag:
        return Response(b"", known_etag)
    if status != HTTPStatus.OK:
        raise listing.ListError(f"the response has the status {status}")
    if not body:
        raise listing.ListError("the response is empty")
    etag = _ETAG.search(head)
    return Response(body, etag[1].decode() if etag else "")
