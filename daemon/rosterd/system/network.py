"""This machine's addresses, their changes, and the TCP connections to them."""

import asyncio
import math
import socket
import struct
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

import psutil
import structlog

from rosterd.model import Address
from rosterd.system.event_loop import next_time

log = structlog.get_logger(__name__)


def read_addresses() -> frozenset[Address]:
    """Return the addresses of every interface, secondary ones included; OSError if the kernel does not list them."""
    return frozenset(
        ip_address(each.address.partition("%")[0])  # a link-local address has its interface behind it
        for addresses in psutil.net_if_addrs().values()
        for each in addresses
        if each.family in (socket.AF_INET, socket.AF_INET6)
    )


REREAD_S = 10.0
"""Poll interval with netlink. The kernel reports lost announcements, so this is only a safeguard."""

UNANNOUNCED_REREAD_S = 1.0
"""Poll interval without netlink."""

MIN_INTERVAL_S = 0.05
"""Minimum time between two reads: a machine that gets a thousand addresses at once announces each of them."""

UNKNOWN = "the agent's address is the only one known to be the balancer's own"
STALE = "the addresses that were read last, and the agent's address, count as the balancer's own"
"""The effects of a failed read, before and after the first successful one."""

_GROUPS_OF_ADDRESSES = 0x10 | 0x100
"""`RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR` of linux/rtnetlink.h."""


class LocalAddresses:
    """Calls `take` with this machine's addresses, at first and after each change.

    The kernel announces changes over netlink, so a virtual IP address that moves here is known at once. Where
    netlink is forbidden (a unit without AF_NETLINK), the addresses are polled.
    """

    def __init__(self, take: Callable[[frozenset[Address]], None], reread_s: float = REREAD_S) -> None:
        self._take = take
        self._reread_s = reread_s
        self._found: frozenset[Address] = frozenset()
        self._is_refused = False

    def look(self) -> None:
        """Read the addresses and report a change; if the kernel does not respond, keep the known ones."""
        try:
            found = read_addresses()
        except OSError as error:
            if not self._is_refused:
                log.warning("addresses.unread", error=str(error), effect=STALE if self._found else UNKNOWN)
            self._is_refused = True
            return
        if found != self._found:
            self._found = found
            self._take(found)

    async def run(self) -> None:
        """Read again at each announcement of the kernel, and every `reread_s` without one, until cancelled."""
        announced = asyncio.Event()
        with _announcements(announced.set) as are_announced:
            reread_s = self._reread_s if are_announced else min(self._reread_s, UNANNOUNCED_REREAD_S)
            while True:
                now = asyncio.get_running_loop().time()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(next_time(now, reread_s)):  # wait_for can lose a cancellation
                        await announced.wait()
                is_announced = announced.is_set()
                announced.clear()
                self.look()
                if is_announced:
                    await asyncio.sleep(MIN_INTERVAL_S)


@contextmanager
def _announcements(announced: Callable[[], None]) -> Iterator[bool]:
    """Call back whenever addresses of this machine change; yield False if the kernel forbids the subscription."""
    try:
        kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    except OSError:  # look() logs it
        yield False
        return
    loop = asyncio.get_running_loop()

    def drop() -> None:
        with suppress(OSError):  # ENOBUFS: announcements were lost, and the next read finds their changes
            kernel.recv(1)  # takes the whole announcement off the socket; what it says is read by psutil
        announced()

    with kernel:
        try:
            kernel.bind((0, _GROUPS_OF_ADDRESSES))
        except OSError:
            yield False
            return
        loop.add_reader(kernel, drop)
        try:
            yield True
        finally:
            loop.remove_reader(kernel)


TABLE: Final = "inet rosterd-handover"
HOLD: Final = """
table {table} {{
    set held{version} {{
        type ipv{version}_addr; flags timeout
        elements = {{ {address} timeout {seconds}s }}
    }}
    chain new_connections {{
        type filter hook prerouting priority raw; policy accept
        {family} daddr @held{version} tcp flags & (syn | ack) == syn drop
    }}
}}
"""
UNFINISHED: Final = frozenset({"01", "03", "04", "08", "09", "0B"})
"""States of connections in /proc/net/tcp in which data may be on its way to the client, or from it."""


@contextmanager
def new_connections_held(addresses: Iterable[Address], longest_s: float, nft: str) -> Iterator[None]:
    """Drop the SYN of each new connection; clients retransmit it after a second. `nft` is the program.

    The kernel ends this soon after `longest_s`, even if this process is killed.
    """
    rules = f"table {TABLE}\ndelete table {TABLE}\n"
    seconds = math.ceil(longest_s) + 1
    for address in addresses:
        family = "ip" if address.version == 4 else "ip6"
        rules += HOLD.format(table=TABLE, family=family, version=address.version, address=address, seconds=seconds)
    subprocess.run([nft, "-f", "-"], input=rules, text=True, check=False)  # noqa: S603  rules of this module
    try:
        yield
    finally:
        subprocess.run([nft, "delete", "table", *TABLE.split()], check=False)  # noqa: S603


def open_connections(address: Address) -> int:
    """Count the connections of an address that have not ended."""
    tables = (table for name in ("tcp", "tcp6") if (table := Path("/proc/net") / name).exists())
    return sum(connections_in(table.read_text(encoding="ascii"), address) for table in tables)


def connections_in(table: str, address: Address) -> int:
    """Count the connections of an address that have not ended, in the text of /proc/net/tcp or tcp6."""
    words = struct.unpack(f"={len(address.packed) // 4}I", address.packed)
    local = "".join(f"{word:08X}" for word in words)  # also the end of an IPv4 address in the table of IPv6
    rows = (line.split(maxsplit=4) for line in table.splitlines()[1:])
    return sum(row[1].partition(":")[0].endswith(local) and row[3] in UNFINISHED for row in rows)
