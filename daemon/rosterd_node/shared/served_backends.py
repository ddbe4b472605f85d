"""Finds the backends of a rendered configuration that have members. No I/O."""

from __future__ import annotations

from collections.abc import Collection

_SECTIONS_WITH_SERVERS = ("backend", "listen", "peers", "ring")


def served_backends(config: str, members: Collection[str]) -> frozenset[str]:
    """Return the backends in which one of these members has a server, such as `web1` or `web1:3001`."""
    served = set()
    keyword = ""
    section = ""
    for line in config.splitlines():
        match [word.strip("\"'") for word in line.partition("#")[0].split()]:
            case ["server", name, *_] if name.partition(":")[0] in members and keyword in ("backend", "listen"):
                served.add(section)
            case [first, name, *_] if first in _SECTIONS_WITH_SERVERS:
                keyword = first
                section = name
    return frozenset(served)
