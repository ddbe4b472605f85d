"""Which HTTP service a request reaches, and the conflicts between routes. Pure.

The shipped template makes the same choice in HAProxy, from the map of `route_map`. The most specific host decides
first, then the longest path prefix.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from typing import Literal, NamedTuple, TypeAlias

from rosterd.model.memo import once_for_each
from rosterd.services.spec import ServiceSettings
from rosterd_node.shared.route_syntax import DOT_SEGMENT, WILDCARD

Unrouted = Literal["not_found", "first_service"]


class Route(NamedTuple):
    """A host name or wildcard and a path prefix without a trailing slash. An empty one matches everything."""

    host: str
    path: str

    def __str__(self) -> str:
        parts = (f"{kind} {value}" for kind, value in zip(self._fields, self, strict=True) if value)
        return " with ".join(parts) or "every other request"


DEFAULT = Route("", "")

Fences: TypeAlias = Mapping[Route, str | None]
"""Routes that keep requests from a less specific route, each with the service that gets them instead; None is 404."""


@once_for_each
def routes_of(service: ServiceSettings) -> Sequence[Route]:
    """Return each host of a service with each of its paths. TCP services and canaries have no routes."""
    if service.mode != "http" or service.canary_of:
        return []
    return [Route(host.lower(), path.rstrip("/")) for host, path in service.route_pairs]


def default_service(services: Sequence[ServiceSettings], unrouted: Unrouted) -> ServiceSettings | None:
    """Return the service of requests that match no route; None if they get 404.

    It is the service without hosts and paths. If `unrouted` asks for it, the first HTTP service stands in for that,
    unless `paths` restricts it. A declared service never is the default.
    """
    routed = [each for each in services if each.mode == "http" and not each.canary_of and each.source == "settings"]
    unrestricted = (each for each in routed if not each.hosts and each.takes_all_paths)
    stand_ins = () if unrouted == "not_found" else (each for each in routed[:1] if each.takes_all_paths)
    return next(chain(unrestricted, stand_ins), None)


def enclosing_hosts(host: str) -> list[str]:
    """Return a name or wildcard and all that match whatever it does, the most specific first; the last is empty."""
    labels = host.lower().rstrip(".").split(".")
    wildcards = (WILDCARD + ".".join(labels[begin:]) for begin in range(1, len(labels)))
    return list(dict.fromkeys((".".join(labels), *wildcards, "")))


class Router:
    """The routes of a table of services."""

    def __init__(self, services: Sequence[ServiceSettings], unrouted: Unrouted, fences: Fences | None = None) -> None:
        owners: dict[Route, str | None] = {route: each.name for each in services for route in routes_of(each)}
        if default := default_service(services, unrouted):
            owners[DEFAULT] = default.name
        self.by_host: dict[str, dict[str, str | None]] = {}
        for (host, path), owner in {**(fences or {}), **owners}.items():
            self.by_host.setdefault(host, {})[path] = owner

    def matching(self, host: str, path: str) -> list[tuple[Route, str | None]]:
        """Return the routes that match a request, each with its service or None for 404. The first one wins."""
        path = "/" if DOT_SEGMENT.search(path) else f"{path}/"
        return [
            (Route(each, prefix), self.by_host[each][prefix])
            for each in enclosing_hosts(host)
            for prefix in sorted(self.by_host.get(each, ()), key=len, reverse=True)
            if path.startswith(f"{prefix}/")
        ]


def missing_routes(services: Sequence[ServiceSettings]) -> Iterator[str]:
    """Yield a problem for each HTTP service that takes every request, as an earlier one does."""
    first = None
    for number, service in enumerate(services):
        if DEFAULT not in routes_of(service):
            continue
        if first is None:
            first = service
        else:
            yield (
                f"services[{number}]: {first.name} and {service.name} both take every request: "
                "give one of them hosts, paths or canary_of"
            )


def missing_binds(services: Sequence[ServiceSettings]) -> Iterator[str]:
    """Yield a problem for each TCP service without an address."""
    for number, service in enumerate(services):
        if service.mode == "tcp" and service.bind is None:
            yield f"services[{number}].bind: a TCP service needs one, such as :5432"


def route_problems(services: Sequence[ServiceSettings]) -> Iterator[str]:
    """Yield each route that is given twice and each canary that cannot work, with key and remedy."""
    owners: dict[Route, str] = {}
    for number, service in enumerate(services):
        for route in routes_of(service):
            if route not in owners:
                owners[route] = service.name
            elif route != DEFAULT:
                yield (
                    f"services[{number}].{'paths' if route.path else 'hosts'}: {route} already leads to "
                    f"{owners[route]}: remove it from one place, or give {service.name} other hosts or paths"
                )
    yield from _redirect_problems(services, {route.host: owner for route, owner in owners.items()})
    by_name = {each.name: each for each in services}
    canaries: dict[str, str] = {}
    for number, canary in enumerate(services):
        if canary.canary_of:
            first = canaries.setdefault(canary.canary_of, canary.name)
            if problem := _canary_problem(canary, by_name.get(canary.canary_of), first):
                yield f"services[{number}].canary_of: {problem}"


def _redirect_problems(services: Sequence[ServiceSettings], owners: dict[str, str]) -> Iterator[str]:
    for number, service in enumerate(services):
        for name in service.redirect_from:
            if name in owners:
                key = f"services[{number}].redirect_from"
                yield f"{key}: {name} already leads to {owners[name]}: remove it from one place"
            owners[name] = service.name


def _canary_problem(canary: ServiceSettings, main: ServiceSettings | None, first_canary: str) -> str:
    if main is None:
        return f"there is no service {canary.canary_of}: write the name of an HTTP service"
    if main.mode != "http" or main.canary_of:
        return (
            f"{main.name} is a {'canary' if main.canary_of else 'TCP service'}: name an HTTP service that is no canary"
        )
    if first_canary != canary.name:
        return f"{main.name} already has the canary {first_canary}: remove one of the two"
    if main.match and main.port == canary.port and main.match.items() < canary.match.items():
        return (
            f"every member of {canary.name} also matches {main.name}, and would get more than canary_percent: "
            f"add a tag to the match of {main.name} that they do not have"
        )
    return ""
