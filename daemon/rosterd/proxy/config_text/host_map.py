"""The map by which HAProxy finds the service of a host name: a lookup, however many names there are. Pure.

The configuration text has the names as comments, so that text and map are one version: written, restored and compared
together. The map file is made of them. HAProxy reads it when it starts, and takes single changes at run time. Rules:

- A text whose template does not name the map file has no such comments, and needs no map.
- `*.example.org` is `example.org:*` in the map. HAProxy makes this key of a name by a few converters, and no client can
  send it, because a Host header is read without its port.
- `SERVICE:CHECK` has the Host header of a health check, so that it too changes without a reload. Clients' names are
  looked up in lower case.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from rosterd.model import HostChange
from rosterd.model.plan import CHECK_HOST
from rosterd.settings import ServiceSettings

_HEADING = "# Host names and their services, which HAProxy reads from the map beside this file.\n"
_MARK = "#@ "
_LINE = re.compile(rf"(?m)^{_MARK}(\S+ \S+)$")


def with_hosts(text: str, path: str, services: Sequence[ServiceSettings]) -> str:
    """Return the configuration with the host names of these services, which have their effective values."""
    if path not in text:
        return text
    pairs = [(_key(host), each.name) for each in services for host in each.hosts]
    if CHECK_HOST in text:
        hosts = ((each.name, each.check.host) for each in services)
        pairs[:0] = ((f"{name}{CHECK_HOST}", host) for name, host in hosts if host and host != "localhost")
    return "".join((text, "\n", _HEADING, *(f"{_MARK}{key} {value}\n" for key, value in pairs)))


def map_of(text: str) -> str | None:
    """Return the content of the map file for a configuration; None if it needs none."""
    begin = text.rfind(_HEADING)
    return "".join(f"{line}\n" for line in _LINE.findall(text, begin)) if begin >= 0 else None


def hosts_in(text: str) -> Mapping[str, str]:
    """Return the service of each key in the map of a configuration."""
    begin = text.rfind(_HEADING)
    return dict(line.split(" ") for line in _LINE.findall(text, begin)) if begin >= 0 else {}


def host_changes(old: Mapping[str, str], new: Mapping[str, str], path: str) -> Iterator[HostChange]:
    """Yield the changes of the map at `path`: removed names last, so that a name that moves always has a service."""
    for host, service in new.items():
        if host not in old:
            yield HostChange(service, host, path, "add")
        elif old[host] != service:
            yield HostChange(service, host, path, "set")
    yield from (HostChange(service, host, path, "del") for host, service in old.items() if host not in new)


def _key(host: str) -> str:
    name = host.lower()
    return f"{name.removeprefix('*.')}:*" if name.startswith("*.") else name
