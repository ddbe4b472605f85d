"""Reads how the HAProxies of outgoing containers use some servers. No drain reaches them, so all workers are old."""

import asyncio
from collections.abc import Collection, Container, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rosterd.errors import ProxyError
from rosterd.proxy.reload import Master
from rosterd.proxy.server_use import Further, WorkerUse, read_workers
from rosterd.proxy.socket import HAProxySocket
from rosterd_node.outgoing import Outgoing, find_outgoing

READ_WITHIN_S: Final = 0.8
"""A query has 2 s, and one that closes connections reads twice."""


@dataclass(frozen=True, slots=True)
class OutgoingUse:
    """The workers of one container; None if they cannot be read."""

    outgoing: Outgoing
    workers: tuple[WorkerUse, ...] | None


def master_of(outgoing: Outgoing) -> Master:
    return Master(HAProxySocket(outgoing.master_socket, READ_WITHIN_S), READ_WITHIN_S)


async def read_outgoing(
    state: Path, names: Container[str], services: Collection[str], further: Further
) -> Sequence[OutgoingUse]:
    """Ask each outgoing container what `read_workers` asks."""

    async def read(outgoing: Outgoing) -> OutgoingUse:
        try:
            async with asyncio.timeout(READ_WITHIN_S):
                workers = await read_workers(master_of(outgoing), names, services, further, is_outgoing=True)
        except ProxyError, TimeoutError:
            return OutgoingUse(outgoing, None)
        return OutgoingUse(outgoing, workers)

    return await asyncio.gather(*map(read, find_outgoing(state)))
