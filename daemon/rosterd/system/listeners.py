"""The TCP sockets that listen in this network namespace, and the processes that hold them."""

import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from rosterd.model import Endpoint

_PROC = Path("/proc")
_LISTEN = "0A"


class ListeningSocket(NamedTuple):
    """A socket is listed once, however many processes hold it. `uid` is the user who has created it."""

    endpoint: Endpoint
    uid: int
    inode: int


def listening_sockets() -> list[ListeningSocket]:
    """Return the sockets of all processes, also of those in other containers. psutil has neither user nor inode."""
    found: dict[int, ListeningSocket] = {}
    for table in "tcp", "tcp6":
        with suppress(OSError), (_PROC / "net" / table).open(encoding="ascii") as rows:
            for row in rows:
                _, local, _, state, _, _, _, uid, _, inode, *_ = row.split()
                if state == _LISTEN:  # a table that changes meanwhile may repeat a row
                    found[int(inode)] = ListeningSocket(_endpoint(local), int(uid), int(inode))
    return list(found.values())


def _endpoint(text: str) -> Endpoint:
    """Parse an address and a port. The kernel prints the address as words of 32 bits in its own byte order."""
    address, _, port = text.partition(":")
    words = [int(address[at : at + 8], 16) for at in range(0, len(address), 8)]
    return ip_address(struct.pack(f"={len(words)}I", *words)), int(port, 16)


def holders_of(sockets: Iterable[ListeningSocket]) -> dict[ListeningSocket, set[int]]:
    """Return the pids that hold each socket. Those of other containers, and those with more rights, are not shown."""
    by_link = {f"socket:[{each.inode}]": each for each in sockets}
    holders: dict[ListeningSocket, set[int]] = {each: set() for each in by_link.values()}
    for process in _PROC.glob("[0-9]*"):
        for link in by_link.keys() & set(_open_files(process)):
            holders[by_link[link]].add(int(process.name))
    return holders


def _open_files(process: Path) -> Iterator[str]:
    with suppress(OSError):
        for descriptor in (process / "fd").iterdir():
            with suppress(OSError):
                yield str(descriptor.readlink())
