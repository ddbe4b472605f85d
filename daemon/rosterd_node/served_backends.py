"""Finds the backends of a rendered configuration that have members. No I/O."""

from __future__ import annotations

from collections.abc import Collection

_SECTIONS_WITH_SERVERS = ("backend", "listen", "peers", "ring")


def served_backends(config: str, members: Collection[str]) -> frozenset[str]:
    """Return the backends in which one of these members has a server."""
    served, keyword, section = set(), "", ""
    for line in config.splitlines():
        match [word.strip("\"'") for word in line.partition("#")[0].split()]:
            case ["server", name, *_] if name in members and keyword in ("backend", "listen"):
                served.add(section)
            case [first, name, *_] if first in _SECTIONS_WITH_SERVERS:
                keyword, section = first, name
    return frozenset(served)
