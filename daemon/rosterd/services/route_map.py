"""The entries of the map in which HAProxy looks up the service of a request, and its rules. Pure.

The template's fragments have tables of the keys, beside the lines that read them.

- Host names are looked up in lower case, so no client can reach a key with capitals by its Host header.
- Keys that are matched by prefix begin with a slash, so that no other key is a prefix of what is looked up.
- A value that is no service never looks like one: the planner keeps a backend while a value names it.
- Entries are added in their order here, so a route comes after all that its requests depend on.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from rosterd.model import HostChange
from rosterd.model.plan import CHECK_HOST
from rosterd.services.resolved_paths import second_lookup
from rosterd.services.routes import DEFAULT, Fences, Route, routes_of
from rosterd.services.rules import rule_set
from rosterd.services.spec import ServiceSettings
from rosterd_node.shared.route_syntax import WILDCARD

USES: Final = "USES."
RULES: Final = ":RULES"
MAINTENANCE: Final = ":MAINTENANCE"
WAIT: Final = ":WAIT"
SWITCH: Final = ":SWITCH"
FALLBACK: Final = ":FALLBACK"
PROBE: Final = ":PROBE"
TRIAL: Final = ":TRIAL"
LOTS: Final = ":LOTS"
SPLIT: Final = ":SPLIT"
PATHS: Final = ":PATHS"
"""These seven are set for the time of a deploy or a watch, by `releases/switch.py` and `releases/split.py`."""

_STEERED: Final = re.compile(
    rf"^[^/]*({SWITCH}|{FALLBACK}|{PROBE}|{TRIAL}|{LOTS}|{SPLIT}|{PATHS})|^{USES}(switch|split|compared_paths)$"
)

_USUAL_WAIT: Final = "0/1000"
"""What the template assumes for a service without the key `WAIT`."""

NO_ROUTE: Final = "rosterd:no-route"
"""The backend of the shipped template that responds with 404."""

Entry: TypeAlias = tuple[str, str]


def entries_for(
    config: str, services: Sequence[ServiceSettings], fences: Fences, in_maintenance: Collection[str]
) -> Iterator[Entry]:
    """Yield the entries that a configuration looks up; `services` have their effective values."""
    routes = [(route, each.name) for each in services for route in routes_of(each) if route != DEFAULT]
    served = {route for route, _ in routes}
    routes += ((route, owner or NO_ROUTE) for route, owner in fences.items() if route not in served)
    if CHECK_HOST in config:
        hosts = ((each.name, each.check.host) for each in services)
        yield from ((f"{name}{CHECK_HOST}", host) for name, host in hosts if host and host != "localhost")
    if RULES in config:
        yield from _rules(services, routes)
    if MAINTENANCE in config:
        yield from _maintenance([each.name for each in services if each.maintenance or each.name in in_maintenance])
    if WAIT in config:
        limits = ((each.name, f"{round(each.wait_for_server_s * 1000)}/{each.max_waiting}") for each in services)
        yield from ((name + WAIT, value) for name, value in limits if value != _USUAL_WAIT)
    if USES in config:
        yield from ((f"{USES}{feature}", "/") for feature in _features([route for route, _ in routes], services))
        yield from (entry for each in services for entry in _options(each))
    else:  # a template that only looks up host names
        routes = [(route, name) for route, name in routes if not route.path]
    yield from ((_key(route), name) for route, name in routes)


def steered_entries(entries: Mapping[str, str]) -> Iterator[Entry]:
    """Yield the entries that releases have set, rather than the services."""
    return ((key, value) for key, value in entries.items() if _STEERED.search(key))


def steered_services(entries: Mapping[str, str]) -> Iterator[str]:
    """Yield the services for some of whose requests the map names a server."""
    return (key.removesuffix(SWITCH) for key, value in entries.items() if key.endswith(SWITCH) and value == "/on")


def change_in_words(change: HostChange) -> str:
    """Describe a change of the map for the log; empty for an entry that only supports others."""
    value = change.service
    is_removed = change.command == "del"
    subject, kind, prefix = [*re.split(r":([A-Z]+)", change.name.removeprefix("/"), maxsplit=1), "", ""][:3]
    if change.name.startswith(USES) or prefix.startswith("~"):
        return ""
    if kind in {"", "PATH"}:
        host = WILDCARD + subject.removesuffix(":*") if subject.endswith(":*") else subject
        return _route_in_words(Route(host, prefix.rstrip("/")), value, is_removed=is_removed)
    if kind == "SHARE":
        return f"canary {subject} gets {0 if is_removed else int(value.partition('/')[0]) / 100:g} %"
    if kind == "WAIT" and not is_removed:
        wait_ms, _, requests = value.partition("/")
        if requests == "0":
            return f"requests of {subject} no longer wait"
        duration = f" for {int(wait_ms) / 1000:g} s" if int(wait_ms) else ""
        return f"up to {requests} requests of {subject} may wait{duration}"
    present, removed = _WORDS.get(kind, ("", ""))
    return (removed if is_removed else present).format(subject=subject, value=value)


def _route_in_words(route: Route, service: str, *, is_removed: bool) -> str:
    if service == NO_ROUTE:
        return f"{route} is no longer reserved" if is_removed else f"{route} is reserved, and gets 404"
    return f"{route} removed" if is_removed else f"{route} leads to {service}"


_WORDS: Final = {
    "CHECK": ("health checks of {subject} use host {value}", "health checks of {subject} use the default host"),
    "STRIP": ("{subject} strips {value}", "{subject} no longer strips {value}"),
    "CANARY": ("{value} is the canary of {subject}", "{value} is no longer the canary of {subject}"),
    "RULES": ("{subject} has new rules", "{subject} no longer has rules"),
    "MAINTENANCE": ("{subject} is in maintenance", "{subject} is no longer in maintenance"),
    "WAIT": ("", "{subject} has the default wait limits"),
    "REDIRECT": ("{subject} redirects to {value}", "{subject} no longer redirects to {value}"),
}


def _key(route: Route) -> str:
    host = f"{route.host.removeprefix(WILDCARD)}:*" if route.host.startswith(WILDCARD) else route.host
    return f"/{host}:PATH{route.path}/" if route.path else host


def _rules(services: Sequence[ServiceSettings], routes: Sequence[tuple[Route, str]]) -> Iterator[Entry]:
    yield from ((each.name + RULES, name) for each in services if each.mode == "http" and (name := rule_set(each)))
    if lookup := second_lookup(services, routes):
        yield from ((f"{name}:STRICT", "/") for name in sorted(lookup.strict))
        yield from ((_key(Route(host, f"~{path}")), owner) for (host, path), owner in lookup.routes.items())
        yield f"{USES}resolved_paths", "/"


def _maintenance(names: Sequence[str]) -> Iterator[Entry]:
    if names:
        yield f"{USES}maintenance", "/"
        yield from ((name + MAINTENANCE, "/") for name in names)


def _options(service: ServiceSettings) -> Iterator[Entry]:
    if service.strip_path:
        yield from ((f"/{service.name}:STRIP{path}/", path) for path in service.paths if path != "/")
    if service.canary_of:
        yield f"{service.name}:SHARE", f"{round((service.canary_percent or 0) * 100)}/10000"
        yield f"{service.canary_of}:CANARY", service.name
    if service.redirect_from:
        yield f"{service.name}:TARGET", f"//{service.hosts[0].lower()}"
        yield from ((f"{name}:REDIRECT", service.name) for name in service.redirect_from)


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
