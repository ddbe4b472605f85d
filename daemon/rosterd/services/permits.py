"""What the settings allow members to declare, whatever else is declared. Pure.

Of all patterns that match a name, the most specific decides: that of a block allows the name, and that of a configured
service closes it. Fences make HAProxy follow the same rule, so that a member's wildcard, or its path on any host, gets
no request for a name that the member could not claim.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from itertools import product
from typing import Any, Final

from pydantic import ValidationError

from rosterd.services.blocks import ANY_HOST, Block, DeclaredService
from rosterd.services.routes import DEFAULT, Fences, Route, Router, Unrouted, enclosing_hosts
from rosterd.services.spec import ServiceSettings
from rosterd_node.declaration import OPTIONS, Declaration

MAX_ROUTES: Final = 100
"""Of one declared service."""

Options = tuple[tuple[str, Any], ...]
"""The keys besides its routes that a member's tags give a service."""


def options_of(declaration: Declaration) -> Options:
    return tuple((key, value) for key in OPTIONS if (value := getattr(declaration, key)) is not None)


@dataclass(frozen=True, slots=True)
class Refusal:
    reason: str
    remedy: str


@dataclass(frozen=True, slots=True)
class Request:
    """A declaration that the block with this number allows."""

    block: int
    routes: tuple[Route, ...]
    options: Options


class Permits:
    def __init__(
        self,
        blocks: Sequence[Block],
        configured: Sequence[ServiceSettings],
        unrouted: Unrouted = None,
        section_names: Container[str] = (),
    ) -> None:
        """`section_names` are those of the template, since HAProxy refuses a second section of a name."""
        self.blocks = blocks
        self._section_names = section_names
        self._router = Router(configured, unrouted)
        self._block_of = {
            "" if host == ANY_HOST else host: number for number, block in enumerate(blocks) for host in block.hosts
        }
        self._closed_hosts = {
            host.lower(): each.name for each in configured for host in (*each.hosts, *each.redirect_from)
        }
        # A service of the same role would lead to the same servers, past the rules of the configured one.
        self._closed_roles = {role: each.name for each in configured for role in (each.match.get("role"), each.name)}
        self.judge = lru_cache(maxsize=4096)(self._judge)

    def block_of(self, route: Route) -> int | Refusal:
        """Return the number of the block that allows a route."""
        if route == DEFAULT:
            return Refusal("a declared service cannot take every request", "add the tag hosts, or a longer path")
        for pattern in enclosing_hosts(route.host):
            if owner := self._closed_hosts.get(pattern):
                return Refusal(
                    f"host {route.host} belongs to the service {owner} of the settings", "choose another one"
                )
            if (number := self._block_of.get(pattern)) is None:
                continue
            if not self.blocks[number].max_services:
                return Refusal(f"{route} is closed by declared.max_services = 0", "choose another one")
            return self._over_configured_path(route) or number
        if not route.host:
            remedy = 'add the tag hosts, or a [[declared]] block with hosts = ["*"]'
            return Refusal("paths without hosts are not allowed", remedy)
        return Refusal(f"no [[declared]] block allows host {route.host}", "correct the tag, or add the name to a block")

    def refusal_of_role(self, role: str) -> Refusal | None:
        if owner := self._closed_roles.get(role):
            remedy = "choose another role, or remove the tags hosts and paths"
            return Refusal(f"role {role} belongs to the service {owner} of the settings", remedy)
        if role in self._section_names:
            return Refusal(f"the template has a section named {role}", "choose another role")
        return None

    def service(self, role: str, request: Request) -> DeclaredService | Refusal:
        try:
            return self.blocks[request.block].service(request.block, role, request.routes, dict(request.options))
        except ValidationError as error:
            first = error.errors()[0]
            reason = f"{first['loc'][0]}: {first['msg'].removeprefix('Value error, ')}"
            return Refusal(reason, "correct the tag, or the [[declared]] block")

    def _judge(self, declaration: Declaration) -> Request | Refusal:
        pairs = list(product(declaration.hosts or ("",), declaration.paths or ("/",)))
        if len(pairs) > MAX_ROUTES:
            return Refusal(f"its hosts and paths make more than {MAX_ROUTES} routes", "use wildcards or shorter paths")
        routes = tuple(Route(host, path.rstrip("/")) for host, path in pairs)
        verdicts = [self.refusal_of_role(declaration.role), *map(self.block_of, routes)]
        if refusal := next((each for each in verdicts if isinstance(each, Refusal)), None):
            return refusal
        block, *others = {each for each in verdicts if isinstance(each, int)}
        if others:
            reason = "its hosts are under different [[declared]] blocks, and a service has the rules of one"
            return Refusal(reason, "declare them with different roles")
        request = Request(block, routes, options_of(declaration))
        service = self.service(declaration.role, request)
        return service if isinstance(service, Refusal) else request

    def _over_configured_path(self, route: Route) -> Refusal | None:
        matching = () if route.host else self._router.matching("", route.path)
        for other, owner in (each for each in matching if each[0] != DEFAULT):
            return Refusal(f"{other} belongs to the service {owner} of the settings", "choose a path outside it")
        return None

    @cached_property
    def fences(self) -> Fences:
        """A name of a block gets 404 until it is declared; one of a configured service is routed as without blocks."""
        found: dict[Route, str | None] = {Route(host, ""): None for host in self._block_of if host}
        for host in self._closed_hosts:
            found.pop(Route(host, ""), None)
            found.update(self._inherited_routes(host))
        return found

    def _inherited_routes(self, host: str) -> Iterator[tuple[Route, str | None]]:
        """Yield, as routes of this host, where its requests go that none of its own routes matches."""
        by_host: Mapping[str, Mapping[str, object]] = self._router.by_host
        if "" in by_host.get(host, ()):
            return
        for path in sorted({""}.union(*(by_host.get(each, ()) for each in enclosing_hosts(host)[1:]))):
            route, owner = next(iter(self._router.matching(host, path)), (DEFAULT, None))
            if route.host != host:
                yield Route(host, path), owner
