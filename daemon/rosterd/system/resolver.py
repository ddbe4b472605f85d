"""Host names as this machine resolves them."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

HOSTS, RESOLV_CONF = Path("/etc/hosts"), Path("/etc/resolv.conf")

_NOT_DNS = (".localhost", ".local")


def dns_names(names: Collection[str], hosts: Path = HOSTS, resolv_conf: Path = RESOLV_CONF) -> frozenset[str]:
    """Return the names for which the system asks DNS first, as they are written.

    HAProxy's resolvers know neither the hosts file nor search domains, so they would get the others wrong.
    """
    if not names:
        return frozenset()
    lines = _words(resolv_conf)
    keywords = {words[0] for words in lines}
    if "nameserver" not in keywords:
        return frozenset()
    options = " ".join(word for words in lines if words[0] == "options" for word in words)
    # Without a search list, the domain of the machine's own name is searched.
    is_searched = bool(keywords & {"search", "domain"}) or "." in socket.gethostname()
    min_dots = int(["1", *re.findall(r"ndots:([0-9]{1,2})", options)][-1]) if is_searched else 0
    listed = {name for words in _words(hosts) for name in words[1:]}
    return frozenset(
        name
        for name in names
        if name not in listed and not f".{name}".endswith(_NOT_DNS)
        if name.endswith(".") or name.count(".") >= min_dots
    )


def _words(path: Path) -> list[list[str]]:
    try:
        text = path.read_text(encoding="ascii", errors="replace").lower()
    except OSError:
        return []
    return [words for line in text.splitlines() if (words := line.partition("#")[0].split())]


async def addresses_of(names: Collection[str], within_s: float) -> Mapping[str, tuple[str, ...]]:
    """Return the addresses, the preferred one first, of the names that resolve in time."""
    found: dict[str, tuple[str, ...]] = {}

    async def resolve(name: str) -> None:
        with suppress(OSError, ValueError):  # a label that is too long is a ValueError
            async with asyncio.timeout(within_s):
                answers = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
            found[name] = tuple(str(where[0]) for *_, where in answers)

    await asyncio.gather(*map(resolve, names))
    return found
