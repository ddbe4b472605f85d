"""Paths as a lenient server reads them, so that no other spelling of a protected prefix evades its rules. Pure.

Routes compare paths literally, but a server may read `/%61dmin`, `/ADMIN` or `/admin;x` as `/admin`. That matters where
an open service shares its servers with a protected one. So HAProxy looks up each request a second time, by its resolved
path, and refuses it if that leads to another service with access rules. The template takes the steps of `resolved`.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import quote, unquote_to_bytes

from rosterd.services.routes import Route, Router, enclosing_hosts
from rosterd.services.rules import has_access_rules
from rosterd.services.spec import ServiceSettings

ANYWHERE: Final = "/.."
"""The resolved form of a path that servers read in too many ways: with a `..` segment, or with `//` at its start."""

REFUSED: Final = ".."
"""Stands in for the service of such a path, on a host with a protected prefix."""


def resolved(path: str) -> str:
    """Return a path decoded, in lower case, and without all that some server ignores; encoded again as one word."""
    text = path.encode()
    for _ in range(2):  # a server and its framework may each decode it
        text = re.sub(rb"(?i)%(00|[0-9a-f]?([^0-9a-f]|$))", rb"#\1", text)
        if re.search(rb"(?i)%(?![0-9a-f]{2})", text):
            return ANYWHERE
        text = unquote_to_bytes(text)
    text = re.sub(rb"[\x00-\x1f\x7f]", b" ", text.lower().replace(b"\\", b"/"))
    if re.search(rb"^//|/ *\.\.[. ]*([/;#?]|$)", text):
        return ANYWHERE
    text = re.sub(rb"([^. ])[. /]*/", rb"\1/", b"~" + re.sub(rb"[#?].*|;[^/]*", b"", text) + b"/")
    return quote(text[1:-1])


class SecondLookup(NamedTuple):
    """The owners of the routes with a path, by its resolved form, and those that no other spelling may lead to."""

    routes: Mapping[Route, str]
    strict: frozenset[str]


def second_lookup(services: Iterable[ServiceSettings], routes: Sequence[tuple[Route, str]]) -> SecondLookup | None:
    """Return None if there is nothing to evade: no route has a path, or no service has access rules."""
    with_path = [(route, owner) for route, owner in routes if route.path]
    if not with_path or not (protected := {each.name for each in services if has_access_rules(each)}):
        return None
    found = {Route(route.host, ANYWHERE): REFUSED for route, owner in with_path if owner in protected}
    # Of two routes that differ only in spelling, the protected one counts.
    for (host, path), owner in sorted(with_path, key=lambda each: each[1] not in protected):
        if (prefix := resolved(path)) not in {"", ANYWHERE}:
            found.setdefault(Route(host, prefix), owner)
    # A server may resolve only the beginning of /ADMIN/public%20, and so miss an open prefix below a protected one.
    closed = tuple({f"{route.path}/" for route, owner in found.items() if owner in protected})
    below = {owner for route, owner in found.items() if route.path.startswith(closed)}
    return SecondLookup(found, frozenset({REFUSED, *protected, *below}))


def is_ambiguous(services: Iterable[ServiceSettings], router: Router, host: str, path: str, routed: str) -> bool:
    """Return whether HAProxy refuses a request that is routed to this service, after its second lookup."""
    routes = [(Route(name, at), owner or "") for name, owners in router.by_host.items() for at, owner in owners.items()]
    if (lookup := second_lookup(services, routes)) is None:
        return False
    whole = f"{resolved(path)}/"
    others = lookup.strict - {routed}
    for name in enclosing_hosts(host):
        if matching := [route for route in lookup.routes if route.host == name and whole.startswith(f"{route.path}/")]:
            return lookup.routes[max(matching, key=lambda route: len(route.path))] in others
        if "" in router.by_host.get(name, ()):
            return router.by_host[name][""] in others
    return False
