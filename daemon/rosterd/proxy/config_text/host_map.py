"""The map in which HAProxy looks up the service of a request, however many routes there are. Pure.

The configuration has the entries as comments, so that it and the map file are written, restored and compared together.
HAProxy reads the file when it starts, and takes single changes at run time. Host names are looked up in lower case, so
no client can reach a key with capitals by its Host header.

| key                        | value                                                                          |
|----------------------------|--------------------------------------------------------------------------------|
| `HOST`                     | the service; `*.example.org` is written `example.org:*`                        |
| `/HOST:PATH/PREFIX/`       | the service; HOST may be empty                                                 |
| `/SERVICE:STRIP/PREFIX/`   | the prefix to remove                                                           |
| `SERVICE:CANARY`           | its canary                                                                     |
| `CANARY:SHARE`             | its share, such as `500/10000`, of which HAProxy reads the leading number      |
| `SERVICE:CHECK`            | the Host header of its health check                                            |
| `USES.FEATURE`             | `/`; without this entry, requests skip the lookups of the feature              |

Keys that are matched by prefix begin with a slash, so that no other key is a prefix of what is looked up. A value that
is no service never looks like one: the planner keeps a backend while a value names it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from rosterd.model import HostChange
from rosterd.model.plan import CHECK_HOST
from rosterd.services.routes import DEFAULT, Fences, Route, routes_of
from rosterd.settings import WILDCARD, ServiceSettings

_HEADING = "# Host names and their services, which HAProxy reads from the map beside this file.\n"
_MARK = "#@ "
_LINE = re.compile(rf"(?m)^{_MARK}(\S+ \S+)$")
_USES = "USES."

NO_ROUTE = "rosterd:no-route"
"""The backend of the shipped template that responds with 404."""


def with_hosts(text: str, path: str, services: Sequence[ServiceSettings], fences: Fences | None = None) -> str:
    """Append the entries that the configuration looks up; `services` have their effective values."""
    if path not in text:
        return text
    routes = [(route, each.name) for each in services for route in routes_of(each) if route != DEFAULT]
    routes += ((route, owner or NO_ROUTE) for route, owner in (fences or {}).items())
    entries: list[tuple[str, str]] = []
    if CHECK_HOST in text:
        hosts = ((each.name, each.check.host) for each in services)
        entries += ((f"{name}{CHECK_HOST}", host) for name, host in hosts if host and host != "localhost")
    if _USES in text:
        entries += ((f"{_USES}{feature}", "/") for feature in _features([route for route, _ in routes], services))
        entries += (entry for each in services for entry in _options(each))
    else:  # a template that only looks up host names
        routes = [(route, name) for route, name in routes if not route.path]
    entries += ((_key(route), name) for route, name in routes)
    return "".join((text, "\n", _HEADING, *(f"{_MARK}{key} {value}\n" for key, value in entries)))


def map_of(text: str) -> str | None:
    """Return the content of the map file for a configuration; None if it needs none."""
    begin = text.rfind(_HEADING)
    return "".join(f"{line}\n" for line in _LINE.findall(text, begin)) if begin >= 0 else None


def hosts_in(text: str) -> Mapping[str, str]:
    begin = text.rfind(_HEADING)
    return dict(line.split(" ") for line in _LINE.findall(text, begin)) if begin >= 0 else {}


def host_changes(old: Mapping[str, str], new: Mapping[str, str], path: str) -> Iterator[HostChange]:
    """Yield the changes of the map at `path`.

    Removals come last, so that a route that moves always has a service, and in reverse, so that a route never lacks
    the entries before it.
    """
    for key, value in new.items():
        if old.get(key) != value:
            yield HostChange(value, key, path, "set" if key in old else "add")
    yield from (HostChange(old[key], key, path, "del") for key in reversed(list(old)) if key not in new)


def change_in_words(change: HostChange) -> str:
    """Describe a change of the map for the log."""
    value, is_removed = change.service, change.command == "del"
    if change.name.startswith(_USES):
        return f"lookup of {change.name.removeprefix(_USES)} {'off' if is_removed else 'on'}"
    subject, kind, prefix = [*re.split(r":([A-Z]+)", change.name.removeprefix("/"), maxsplit=1), "", ""][:3]
    match kind:
        case "CHECK":
            return f"health checks of {subject} use {'the default host' if is_removed else f'host {value}'}"
        case "STRIP":
            return f"{subject} {'no longer strips' if is_removed else 'strips'} {value}"
        case "CANARY":
            return f"{value} is {'no longer ' if is_removed else ''}the canary of {subject}"
        case "SHARE":
            return f"canary {subject} gets {0 if is_removed else int(value.partition('/')[0]) / 100:g} %"
    host = WILDCARD + subject.removesuffix(":*") if subject.endswith(":*") else subject
    return f"{Route(host, prefix.rstrip('/'))} {'removed' if is_removed else f'leads to {value}'}"


def _key(route: Route) -> str:
    host = f"{route.host.removeprefix(WILDCARD)}:*" if route.host.startswith(WILDCARD) else route.host
    return f"/{host}:PATH{route.path}/" if route.path else host


def _options(service: ServiceSettings) -> Iterator[tuple[str, str]]:
    if service.strip_path:
        yield from ((f"/{service.name}:STRIP{path}/", path) for path in service.paths if path != "/")
    if service.canary_of:
        yield f"{service.name}:SHARE", f"{round((service.canary_percent or 0) * 100)}/10000"
        yield f"{service.canary_of}:CANARY", service.name


def _features(routes: Sequence[Route], services: Sequence[ServiceSettings]) -> Iterator[str]:
    """Yield what the routes use. A number is that of the labels behind `*.`; 0 stands for whole names."""
    has_paths = any(route.path for route in routes)
    used = {
        "hosts": any(route.host for route in routes),
        "paths": has_paths,
        "paths.0": any(route.host and route.path for route in routes),
        "strip_path": any(each.strip_path for each in services),
        "canary_of": any(each.canary_of for each in services),
    }
    yield from (feature for feature, is_used in used.items() if is_used)
    # The lookup for a deep wildcard also finds a shorter one if the name is short, so it must try paths too.
    for labels in sorted({route.host.count(".") for route in routes if route.host.startswith(WILDCARD)}):
        yield from (f"{kind}.{labels}" for kind in (("paths", "hosts") if has_paths else ("hosts",)))
