"""The blocks `[[declared]]`: the names that members may claim, and the keys that their services inherit. Pure."""

from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, ClassVar, Final, NamedTuple, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    PrivateAttr,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    WrapValidator,
    field_validator,
    model_validator,
)

from rosterd.services.keys import SINGULAR, marked, tag_keys
from rosterd.services.routes import Route
from rosterd.services.spec import OF_REQUEST, MatchText, ServiceSettings, SourceName
from rosterd.values import HostName, PositiveSeconds
from rosterd_node.shared.sites import match_of, names_in

ANY_HOST: Final = "*"

OF_BLOCK: Final = ("hosts", "match", "max_services", "max_server_timeout_s")
"""The keys that are about the block itself."""


def _pattern(value: object, as_host_name: ValidatorFunctionWrapHandler) -> str:
    return ANY_HOST if value == ANY_HOST else str(as_host_name(value)).lower()


def _some(hosts: tuple[str, ...]) -> tuple[str, ...]:
    if not hosts:
        raise ValueError('is empty: write the names that members may claim, such as ["*.apps.example.org"] or ["*"]')
    return hosts


MATCH_REMEDY: Final = "if it belongs to this site, correct its tags or declared.match"


def mismatch(match: Mapping[str, str], tags: Mapping[str, str]) -> str:
    """Describe the tags in which a member fails a `match`."""
    unmet = [tag for tag, value in match.items() if tags.get(tag) != value]
    required = " ".join(f"{tag}={match[tag]}" for tag in unmet)
    found = ", ".join(f"{tag}={tags[tag]}" if tag in tags else f"no tag {tag}" for tag in unmet)
    return f"requires {required}, and the member has {found}"


class Redirects(NamedTuple):
    """The names that members declare in `redirect_from`, and the host that these lead to."""

    names: tuple[str, ...] = ()
    to: str = ""


NO_REDIRECTS: Final = Redirects()


class DivisibleService(ServiceSettings):
    """A service that may share its role with others: see `parts`. `strangers` has `names_in` of their members."""

    part_of: str = ""
    strangers: tuple[str, ...] = ()
    block_tags: tuple[str, ...] = ()
    """The tags of `match` that its block asks for."""

    @property
    def declared_as(self) -> str:
        return self.part_of or self.name

    def turns_away(self, tags: Mapping[str, str], /) -> bool:
        if self.block_tags and any(tags.get(tag) != self.match.get(tag) for tag in self.block_tags):
            return True
        return bool(self.strangers) and names_in(tags) in self.strangers

    def matches(self, tags: Mapping[str, str]) -> bool:
        return super().matches(tags) and not self.turns_away(tags)


class DeclaredService(DivisibleService):
    """A service that members have declared. `block` is the number of its block.

    Its `routes` are the union of its members' routes, which is not always each of `hosts` with each of `paths`.
    """

    source: ClassVar[SourceName] = "declared"

    block: int = Field(exclude=True)
    routes: tuple[Route, ...] = Field(exclude=True)

    @property
    def route_pairs(self) -> Sequence[tuple[str, str]]:
        return self.routes


class Block(ServiceSettings):
    """Lets members declare services with their tags."""

    name: str = "declared"
    hosts: Annotated[tuple[Annotated[HostName, WrapValidator(_pattern)], ...], AfterValidator(_some)] = Field(
        description='The names that members may claim: whole names, wildcards such as `*.apps.example.org`, or "*" '
        "for any name and for `paths` on any host. Of several blocks, the one with the most specific match applies",
    )
    match: Mapping[MatchText, MatchText] = Field(
        {},
        description="Tags that a member must have to declare or serve a site of this block, each with one exact value, "
        'such as { env = "production" }. Any tag but `role`',
    )
    max_services: int = Field(
        200,
        ge=0,
        le=10_000,
        description="Maximum number of services under this block, remembered ones included; each has up to 100 routes. "
        "0 closes its names",
    )
    max_server_timeout_s: PositiveSeconds = Field(
        3600.0, description="Highest value that a member may give the tag `server_timeout_s`"
    )

    _inherited: Mapping[str, Any] = PrivateAttr(default_factory=dict)
    """The keys as they were written: some of the validated values are derived from `hosts`."""

    @field_validator("match")
    @classmethod
    def _check_match(cls, match: Mapping[str, str], info: ValidationInfo) -> Mapping[str, str]:  # noqa: ARG003
        """Replaces the check of a service, since a block without a tag admits every member."""
        if "role" in match:
            raise ValueError(
                'each declared service has its own role: match another tag, as in { env = "production" }, or write the '
                "service under [[services]]"
            )
        return match

    @model_validator(mode="wrap")
    @classmethod
    def _keep_inherited_keys(cls, given: object, validate: Callable[[object], Self]) -> Self:
        if not isinstance(given, Mapping):
            return validate(given)
        if singular := sorted(given.keys() & marked(ServiceSettings, SINGULAR)):
            raise ValueError(
                f"declared services cannot inherit {', '.join(singular)}: leave it out, or write the service under "
                "[[services]]. Members give their name, paths and strip_path as tags"
            )
        block = validate(given)
        block._inherited = {key: value for key, value in given.items() if key not in OF_BLOCK}  # noqa: SLF001
        return block

    def admits(self, tags: Mapping[str, str]) -> bool:
        return self.match.items() <= tags.items()

    def with_keys(self, values: Mapping[str, object]) -> Self:
        block = super().with_keys(values)
        block._inherited = {**self._inherited, **values}  # noqa: SLF001
        return block

    def service(  # noqa: PLR0913  the optional ones are keywords
        self,
        number: int,
        role: str,
        routes: Sequence[Route],
        options: Mapping[str, Any],
        *,
        redirects: Redirects = NO_REDIRECTS,
        site_of: str = "",
        part_of: str = "",
        strangers: frozenset[str] = frozenset(),
    ) -> DeclaredService:
        """Return the service of a role. Raises `ValueError` if its members' `options` do not fit the block."""
        keys = {**self._with_options(options), "name": role, "block": number, "routes": routes}
        keys["match"] = match_of(site_of, part_of or role) if site_of else {"role": part_of or role}
        if self.match:
            keys["match"] = {**keys["match"], **self.match}
            keys["block_tags"] = tuple(self.match)
        if part_of:
            keys["part_of"] = part_of
            strangers |= {names_in({})}  # a member with only the role serves in the service of that name
        if strangers:
            keys["strangers"] = sorted(strangers)
        hosts = [route.host for route in routes if route.host]
        if redirects.to in hosts:
            hosts.insert(0, redirects.to)
            keys["redirect_from"] = redirects.names
        keys["hosts"] = tuple(dict.fromkeys(hosts))
        has_paths = any(route.path for route in routes)
        keys["paths"] = tuple(dict.fromkeys(route.path or "/" for route in routes if has_paths))
        keys["strip_path"] = has_paths and keys.get("strip_path", False)
        return DeclaredService.model_validate(keys)

    def _with_options(self, options: Mapping[str, Any]) -> dict[str, Any]:
        keys = dict(self._inherited)
        if options.get("check.type") == "connect":
            keys["check"] = {key: value for key, value in keys.get("check", {}).items() if key not in OF_REQUEST}
        for tag, given in options.items():
            table, _, key = ("check.path" if tag == "check" else tag).rpartition(".")
            value = self._value_of(tag, given)
            if table:
                keys[table] = {**keys.get(table, {}), key: value}
            else:
                keys[key] = value
        return keys

    def _value_of(self, tag: str, given: Any) -> object:  # noqa: ANN401  the tags of a release are parsed already
        if (mark := tag_keys(ServiceSettings).get(tag)) is None:
            return given
        if mark.is_final and getattr(self, tag):
            raise ValueError(f"{tag}: the [[declared]] block sets it, and no tag replaces that")
        try:
            value = mark.read(given)
        except ValueError as error:
            raise ValueError(f"{tag}: {error}") from None
        if tag == "server_timeout_s" and float(given) > self.max_server_timeout_s:
            raise ValueError(f"{tag}: {given} is above declared.max_server_timeout_s, {self.max_server_timeout_s:g}")
        return value

    def sample(self, number: int) -> DeclaredService:
        """Return a service that stands for all of this block when a template is tried. No member can have its name."""
        host = "sample.invalid" if self.hosts[0] == ANY_HOST else self.hosts[0].replace("*", "sample")
        name = f"declared:{number}"
        found = self.service(number, "sample", (Route(host, ""),), {})
        return found.model_copy(update={"name": name, "match": {"role": name}})


Blocks = Annotated[tuple[Block, ...], BeforeValidator(lambda given: [given] if isinstance(given, Mapping) else given)]
"""Variables such as `ROSTERD_DECLARED__HOSTS` give one block, as a table."""
