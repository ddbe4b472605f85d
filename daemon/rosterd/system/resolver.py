"""Host names as this machine resolves them."""

import asyncio
import re
import socket
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

HOSTS = Path("/etc/hosts")
RESOLV_CONF = Path("/etc/resolv.conf")

_NOT_DNS = (".localhost", ".local")

PROBE_WITHIN_S = 1.0

_is_partial: dict[str, bool] = {}
"""Each name is probed once, so that an outage of DNS changes no configuration."""


def dns_names(names: Collection[str], hosts: Path = HOSTS, resolv_conf: Path = RESOLV_CONF) -> frozenset[str]:
    """Return the names for which the system asks DNS first, as they are written.

    HAProxy's resolvers know neither the hosts file nor search domains, so they would get the others wrong.
    """
    if not names:
        return frozenset()
    lines = _words(resolv_conf)
    if not any(words[0] == "nameserver" for words in lines):
        return frozenset()
    options = " ".join(word for words in lines if words[0] == "options" for word in words)
    min_dots = int(["1", *re.findall(r"ndots:([0-9]{1,2})", options)][-1]) if _has_search_list(lines) else 0
    listed = {name for words in _words(hosts) for name in words[1:]}
    return frozenset(
        name
        for name in names
        if name not in listed and not f".{name}".endswith(_NOT_DNS)
        if name.endswith(".") or name.count(".") >= min_dots
    )


def followed_names(names: Collection[str]) -> frozenset[str]:
    """Return the `dns_names`, without those that turn out to resolve only with a search domain, as `db.prod` may."""
    found = dns_names(names)
    new = [name for name in found if name not in _is_partial]
    if new and _has_search_list(_words(RESOLV_CONF)):
        partial: set[str] = set()
        probes = [threading.Thread(target=_probe, args=(name, partial), daemon=True) for name in new]
        ends_at = time.monotonic() + PROBE_WITHIN_S
        for probe in probes:
            probe.start()
        for probe in probes:
            probe.join(max(0.0, ends_at - time.monotonic()))
        _is_partial.update({name: name in partial for name in new})
    return frozenset(name for name in found if not _is_partial.get(name))


def _probe(name: str, partial: set[str]) -> None:
    with suppress(OSError, ValueError):
        try:
            socket.getaddrinfo(f"{name.rstrip('.')}.", None)
        except socket.gaierror as error:
            if error.errno != socket.EAI_AGAIN and socket.getaddrinfo(name, None):
                partial.add(name)


def _has_search_list(lines: Collection[list[str]]) -> bool:
    """Without a line for it, the domain of the machine's own name is searched."""
    return any(words[0] in ("search", "domain") for words in lines) or "." in socket.gethostname()


def _words(path: Path) -> list[list[str]]:
    try:
        text = path.read_text(encoding="ascii", errors="replace").lower()
    except OSError:
        return []
    return [words for line in text.splitlines() if (words := line.partition("#")[0].split())]


async def addresses_of(name: str) -> tuple[str, ...]:
    """Return the addresses of a name, the preferred one first; none if it does not resolve. It has no deadline."""
    try:
        answers = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError, ValueError:  # a label that is too long is a ValueError
        return ()
    return tuple(str(where[0]) for *_, where in answers)
