"""Keeps the map of `services/route_map` in the configuration, and compares two maps. Pure.

The configuration has the entries as comments, so that it and the map file are written, restored and compared together.
HAProxy reads the file when it starts, and takes single changes at run time. Of several entries with one key, it uses
the first. So a map is written with one entry for each key, and read by that rule, since 0.10.0 could write two.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from rosterd.model import HostChange
from rosterd.services.route_map import RULES, Entry, entries_for
from rosterd.services.routes import Fences
from rosterd.settings import ServiceSettings

_HEADING = "# Host names and their services, which HAProxy reads from the map beside this file.\n"
_MARK = "#@ "
_LINE = re.compile(rf"(?m)^{_MARK}(\S+) (\S+)$")
_SHOWN = re.compile(r"(?m)^(?:0x)?[0-9a-f]+ (\S+) (\S+)$")


def with_hosts(
    text: str,
    path: str,
    services: Sequence[ServiceSettings],
    fences: Fences | None = None,
    in_maintenance: Collection[str] = (),
    steered: Iterable[Entry] = (),
) -> str:
    """Append the entries that the configuration looks up; `services` have their effective values."""
    if path not in text:
        return text
    entries = _first_of_each_key((*entries_for(text, services, fences or {}, in_maintenance), *steered))
    return "".join((text, "\n", _HEADING, *(f"{_MARK}{key} {value}\n" for key, value in entries.items())))


def map_of(text: str) -> str | None:
    """Return the content of the map file for a configuration; None if it needs none."""
    begin = text.rfind(_HEADING)
    return "".join(f"{key} {value}\n" for key, value in _LINE.findall(text, begin)) if begin >= 0 else None


def hosts_in(text: str) -> Mapping[str, str]:
    begin = text.rfind(_HEADING)
    return _first_of_each_key(_LINE.findall(text, begin)) if begin >= 0 else {}


def entries_shown(reply: str) -> Mapping[str, str] | None:
    """Parse the reply to `show map`, with lines such as `0x55d0c8 shop.example.org shop`; None if it is a refusal."""
    entries = _SHOWN.findall(reply)
    return _first_of_each_key(entries) if entries or not reply.strip() else None


def _first_of_each_key(entries: Iterable[Entry]) -> dict[str, str]:
    found: dict[str, str] = {}
    for key, value in entries:
        found.setdefault(key, value)
    return found


def host_changes(old: Mapping[str, str], new: Mapping[str, str], path: str) -> Iterator[HostChange]:
    """Yield the changes of the map at `path`.

    Removals come last, so that a route that moves always has a service, and in reverse, so that a route never lacks
    the entries before it. Rules go last of all, even if they were added after their route.
    """
    for key, value in new.items():
        if old.get(key) != value:
            yield HostChange(value, key, path, "set" if key in old else "add")
    gone = sorted((key for key in reversed(list(old)) if key not in new), key=lambda key: key.endswith(RULES))
    yield from (HostChange(old[key], key, path, "del") for key in gone)
