"""Asks other hosts which containers were retired while this one was down."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from rosterd_node.hosts import config, listing, tls

if TYPE_CHECKING:
    from collections.abc import Collection
    from ssl import SSLContext

WITHIN_S = 3.0
"""A host that is down delays this one's containers for so long."""


async def retired_at(addresses: Collection[str], key: str) -> set[str]:
    """Return the short ids from the lists of those hosts that respond."""
    retired: set[str] = set()

    async def ask(address: str, context: SSLContext) -> None:
        with contextlib.suppress(OSError, listing.ListError):
            async with asyncio.timeout(WITHIN_S):
                body = await _list_of(address, context, tls.server_name(key))
            listing.decode(body)
            retired.update(listing.retired_in(body))

    with contextlib.suppress(OSError):
        context = await asyncio.to_thread(tls.client_context, key)
        await asyncio.gather(*(ask(address, context) for address in addresses))
    return retired


async def _list_of(address: str, context: SSLContext, server_name: str) -> bytes:
    """The body is empty unless the status is 200."""
    reader, writer = await asyncio.open_connection(address, config.LIST_PORT, ssl=context, server_hostname=server_name)
    try:
        writer.write(f"GET {listing.PATH} HTTP/1.0\r\n\r\n".encode())
        response = await reader.readexactly(2 * listing.MAX_BYTES)
    except asyncio.IncompleteReadError as whole:
        response = whole.partial
    finally:
        writer.transport.abort()
    return response.partition(b"\r\n\r\n")[2]
