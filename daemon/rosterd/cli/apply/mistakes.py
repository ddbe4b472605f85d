"""Mistakes that HAProxy's check accepts, and that show in the files. Only those that the edit brings count."""

import os
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rosterd.cli.apply.edit import Change
from rosterd.config.listeners import binds_of
from rosterd.model import Endpoint
from rosterd.proxy.config_text.mapped_backends import dead_ends, map_rules
from rosterd.proxy.config_text.proxies import Proxy, proxies_in
from rosterd.proxy.referenced_files.references import references_in, without_copies


class Routes(NamedTuple):
    """The way of a client through a configuration."""

    endpoints: Mapping[str, Sequence[tuple[str, int]]]
    """The addresses and ports of each frontend."""
    has_unknown_binds: bool
    dead_ends: Mapping[str, str]
    """The names that a map gives to `use_backend` and that no backend has, each with its map."""


def routes_in(text: str, config_file: Path) -> Routes:
    """Return the routes of a rendered configuration, with its maps as they are on the disk."""
    text = without_copies(text)
    proxies = proxies_in(text)
    binds = {each.name: found for each in proxies if (found := list(binds_of(each)))}
    endpoints = {
        name: [(str(address), port) for bind in found if bind for address, port in bind.endpoints]
        for name, found in binds.items()
    }
    paths = {name: each.path for name, each in references_in(text, config_file, Path("/"), os.environ).items()}
    return Routes(endpoints, any(None in found for found in binds.values()), dict(_dead_ends(proxies, paths)))


def _dead_ends(proxies: Sequence[Proxy], paths: Mapping[str, Path]) -> Iterator[tuple[str, str]]:
    for rule in map_rules(proxies):
        values = _values_in(paths[rule.file]) if rule.file in paths else set()
        for name in dead_ends(rule, {*values, rule.default}, proxies):
            yield name, rule.file


def _values_in(file: Path) -> set[str]:
    with suppress(OSError), file.open(encoding="utf-8-sig", errors="replace") as lines:
        entries = (line.split(None, 1) for line in lines)
        return {words[1].strip() for words in entries if len(words) == 2 and not words[0].startswith("#")}
    return set()


def of_maps(old: Routes, new: Routes, running: Collection[str]) -> dict[str, str]:
    """Return the mistake for each name. An entry may outlive its backend, which is among the `running` ones then."""
    return {
        name: f"{file} routes to {name}, and no backend has that name"
        for name, file in new.dead_ends.items()
        if name not in old.dead_ends and name not in running
    }


def of_ports(old: Routes, new: Routes, visited: Iterable[str], followed: Endpoint | None) -> dict[str, str]:
    """Return the mistake for each of the `visited` frontends. A port that passes between two frontends stays open.

    keepalived's check leaves `followed` with the edit. On loopback, that check is taken for the only client.
    """
    had, has = _ports(old, old.endpoints), _ports(new, new.endpoints)
    free = (str(followed[0]), followed[1]) if followed and followed[0].is_loopback else None
    found = {}
    for name in visited:
        lost = {port for address, port in old.endpoints.get(name, ()) if (address, port) != free} - has
        gained = _ports(new, [name]) - had
        if lost and gained:
            found[name] = f"{name} has had clients, and its port {min(lost)} becomes {min(gained)}"
    return found


def _ports(routes: Routes, frontends: Iterable[str]) -> set[int]:
    return {port for name in frontends for _, port in routes.endpoints.get(name, ())}


def of_certificates(changes: Iterable[Change]) -> dict[str, str]:
    """Return the mistake for each file with new content."""
    found = {}
    for change in changes:
        old, new = change.old_file, change.new
        if new and b"CERTIFICATE-----" in new.content and not (old and old.content == new.content):
            from rosterd.certificates.pem import own_expiry  # noqa: PLC0415  its library is slow to import

            if (at := own_expiry(new.content)) is not None and at <= time.time():
                day = time.strftime("%Y-%m-%d", time.gmtime(at))
                found[str(change.name)] = f"the certificate in {change.name} has expired on {day}"
    return found
