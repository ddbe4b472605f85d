"""What the settings allow members to declare, whatever else is declared. Pure.

Of all patterns that match a name, the most specific decides: that of a block allows the name, and that of a configured
service closes it. Fences make HAProxy follow the same rule, so that a member's wildcard, or its path on any host, gets
no request for a name that the member could not claim.
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from itertools import product
from typing import Any, Final

from pydantic import ValidationError

from rosterd.services.declared.blocks import (
    ANY_HOST,
    MATCH_REMEDY,
    NO_REDIRECTS,
    Block,
    DeclaredService,
    Redirects,
    mismatch,
)
from rosterd.services.declared.protections import NO_PROTECTION, Protection, protected
from rosterd.services.routes import DEFAULT, Fences, Route, Router, Unrouted, enclosing_hosts
from rosterd.services.rule_sets import Rulebook
from rosterd.services.spec import ServiceSettings
from rosterd.services.table import Refusal
from rosterd_node.shared.declaration import OPTIONS, PROTECTIONS, Declaration

MAX_ROUTES: Final = 100
"""Of one declared service."""

Options = tuple[tuple[str, Any], ...]
"""The keys besides its routes that a member's tags give a service."""


def options_of(declaration: Declaration) -> Options:
    parsed = ((key, value) for key in OPTIONS if (value := getattr(declaration, key)) is not None)
    return (*parsed, *(each for each in declaration.settings if each[0] not in PROTECTIONS))


@dataclass(frozen=True, slots=True)
class Request:
    """A declaration that the block with this number allows.

    If its protection cannot be had, `unmet` says why. Its routes count all the same, so that they lead to 503.
    """

    block: int
    routes: tuple[Route, ...]
    options: Options
    redirects: Redirects = NO_REDIRECTS
    site_of: str = ""
    protection: Protection = NO_PROTECTION
    unmet: Refusal | None = None
    part_of: str = ""
    strangers: frozenset[str] = frozenset()


class Permits:
    def __init__(
        self,
        blocks: Sequence[Block],
        configured: Sequence[ServiceSettings],
        unrouted: Unrouted = "not_found",
        section_names: Container[str] = (),
        *,
        rulebook: Rulebook | None = None,
        ignored_tags: Container[str] = (),
    ) -> None:
        """`section_names` are those of the template, since HAProxy refuses a second section of a name.

        `ignored_tags` are the keys for which the template has no lines.
        """
        self.blocks = blocks
        self._rulebook = rulebook or Rulebook()
        self._ignored_tags = ignored_tags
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
        self.conflict_in = lru_cache(maxsize=4096)(self._conflict_in)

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

    def refusal_of_role(self, role: str, site_of: str = "") -> Refusal | None:
        for each in filter(None, (role, site_of)):
            if owner := self._closed_roles.get(each):
                remedy = "choose another role, or remove the tags hosts and paths"
                return Refusal(f"role {each} belongs to the service {owner} of the settings", remedy)
        if role in self._section_names:
            return Refusal(f"the template has a section named {role}", "choose another role")
        return None

    def refusal_of_member(self, declaration: Declaration, tags: Mapping[str, str]) -> Refusal | None:
        """Return why the block of a declaration does not admit a member with these tags."""
        request = self.judge(declaration)
        if isinstance(request, Refusal) or self.blocks[request.block].admits(tags):
            return None
        reason = f"the [[declared]] block of {request.routes[0]} {mismatch(self.blocks[request.block].match, tags)}"
        return Refusal(reason, MATCH_REMEDY, setting="declared.match")

    def service(self, role: str, request: Request) -> DeclaredService | Refusal:
        """Return the service without the protection that its members ask for."""
        block = self.blocks[request.block]
        options = dict(request.options)
        remedy = "correct the tag, or the [[declared]] block"
        try:
            return block.service(
                request.block,
                role,
                request.routes,
                options,
                redirects=request.redirects,
                site_of=request.site_of,
                part_of=request.part_of,
                strangers=request.strangers,
            )
        except ValidationError as error:
            first = error.errors()[0]
            return Refusal(f"{first['loc'][0]}: {first['msg'].removeprefix('Value error, ')}", remedy)
        except ValueError as error:
            return Refusal(f"tag {error}", "")

    def protected(self, service: DeclaredService, protection: Protection) -> DeclaredService | Refusal:
        return protected(service, protection, self._rulebook)

    def _conflict_in(self, block: int, protection: Protection) -> Refusal | None:
        """Return why no service of a block can have this protection."""
        found = self.protected(self.blocks[block].sample(block), protection) if protection else None
        return found if isinstance(found, Refusal) else None

    def _judge(self, declaration: Declaration) -> Request | Refusal:
        pairs = list(product(declaration.hosts or ("",), declaration.paths or ("/",)))
        if len(pairs) + len(declaration.redirect_from) > MAX_ROUTES:
            return Refusal(f"its hosts and paths make more than {MAX_ROUTES} routes", "use wildcards or shorter paths")
        routes = tuple(Route(host, path.rstrip("/")) for host, path in pairs)
        claimed = (*routes, *(Route(name, "") for name in declaration.redirect_from))
        verdicts = [self.refusal_of_role(declaration.role, declaration.site_of), *map(self.block_of, claimed)]
        if refusal := next((each for each in verdicts if isinstance(each, Refusal)), None):
            return refusal
        block, *others = {each for each in verdicts if isinstance(each, int)}
        if others:
            reason = "its hosts are under different [[declared]] blocks, and a service has the rules of one"
            return Refusal(reason, "declare them with different roles")
        return self._request(block, routes, declaration)

    def _request(self, block: int, routes: tuple[Route, ...], declaration: Declaration) -> Request | Refusal:
        # A tag that the block gives to the template is the operator's, whatever its name.
        settings = {tag: text for tag, text in declaration.settings if tag not in self.blocks[block].tags}
        options = options_of(replace(declaration, settings=tuple(settings.items())))
        redirects = Redirects(declaration.redirect_from, declaration.redirect_to)
        for tag in (*dict(options), *(["redirect_from"] if redirects.names else [])):
            if tag in self._ignored_tags:
                return Refusal(f"tag {tag}: the template ignores it", "copy its lines from the shipped template")
        request = Request(block, routes, options, redirects, declaration.site_of)
        service = self.service(declaration.role, request)
        if isinstance(service, Refusal):
            return service
        protection = Protection.of(settings)
        found = self.protected(service, protection)
        return replace(request, unmet=found) if isinstance(found, Refusal) else replace(request, protection=protection)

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
