"""Reads the lists of other hosts, which say what was retired and who was admitted while this one was away."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from rosterd_node.hosts import config, list_client, listing, tls

if TYPE_CHECKING:
    from collections.abc import Collection
    from ssl import SSLContext

WITHIN_S = 3.0
"""A host that is down delays this one's containers for so long."""


async def lists_at(addresses: Collection[str], key: str) -> dict[str, bytes]:
    """Return the list of each host that proves to have the key. It is empty if the host has sent no valid one.

    Raises OSError if this host cannot ask, which must not look like silence.
    """
    lists: dict[str, bytes] = {}

    async def ask(address: str, context: SSLContext) -> None:
        with contextlib.suppress(OSError, listing.ListError):
            async with asyncio.timeout(WITHIN_S):
                reader, writer = await list_client.connect(address, config.LIST_PORT, key, context)
                lists[address] = b""
                body = (await list_client.request_list(reader, writer)).body
            listing.decode(body)
            lists[address] = body

    context = await asyncio.to_thread(tls.client_context, key)
    await asyncio.gather(*(ask(address, context) for address in addresses))
    return lists
