"""The TCP connections of clients to one address of this machine: how many are open, and new ones that wait."""

from __future__ import annotations

import math
import struct
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from rosterd.model import Address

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
    """Drop the first packet of each new connection; the client sends it again after a second. `nft` is the program.

    The kernel ends this soon after `longest_s`, also if this program is killed.
    """
    rules, seconds = f"table {TABLE}\ndelete table {TABLE}\n", math.ceil(longest_s) + 1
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
