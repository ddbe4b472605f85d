"""Listens to the VRRP advertisements of other machines (RFC 5798). It sends nothing, and needs root."""

import select
import socket
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

PROTOCOL: Final = 112
MAX_BYTES: Final = 128
"""Enough for the longest IPv4 header and the beginning of a message."""


@contextmanager
def advertisements() -> Iterator[Sequence[socket.socket]]:
    """Yield sockets that get a copy of each advertisement that reaches this machine from now on."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_RAW, PROTOCOL))]
        with suppress(OSError):  # a kernel without IPv6
            sockets.append(stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_RAW, PROTOCOL)))
        yield sockets


def holders(sockets: Sequence[socket.socket], router_ids: Collection[int], within_s: float) -> dict[int, int]:
    """Wait until other machines hold these virtual routers; return the priority of each one that was heard in time."""
    heard: dict[int, int] = {}
    give_up_at = time.monotonic() + within_s
    while len(heard) < len(router_ids) and (left_s := give_up_at - time.monotonic()) > 0:
        for ready in select.select(sockets, (), (), left_s)[0]:
            packet = ready.recv(MAX_BYTES)
            header = 4 * (packet[0] & 0x0F) if ready.family == socket.AF_INET else 0  # IPv6 comes without its own
            match list(packet[header : header + 3]):
                case [_, router_id, priority] if router_id in router_ids and priority:  # 0 gives a router up
                    heard[router_id] = priority
    return heard
