"""The keys of forward authentication, and of the exemptions from it and from passwords. Pure.

See docs/reference/access.md.
"""

import re
from typing import Annotated, Final

from pydantic import AfterValidator, Field, ValidationInfo

from rosterd.services.keys import HONOURED, REQUIRED, RULE
from rosterd.services.rules import only_http
from rosterd.values import Section
from rosterd_node.shared.route_syntax import MAX_PATH_PREFIX, check_path, one_literal_prefix, path_prefix
from rosterd_node.shared.tags import plain_name

IDENTITY_BYTES: Final = 4096
"""The room that HAProxy keeps for the identity headers of a request, which may include a token."""

_NO_IDENTITY: Final = re.compile(
    r"connection|content-.*|cookie|forwarded|host|keep-alive|te|transfer-encoding|upgrade"
    r"|x-real-ip|x-request-id|x-forwarded-(for|host|port|prefix|proto)"
)
"""Headers that requests need: an identity header is removed from all of them."""


def _below_root(prefix: str) -> str:
    if prefix == "/":
        raise ValueError("/ is every path, so nobody would have to log in: write a longer prefix, such as /hooks")
    return prefix


_Prefix = Annotated[
    str,
    Field(max_length=MAX_PATH_PREFIX),
    AfterValidator(one_literal_prefix),
    AfterValidator(path_prefix),
    AfterValidator(_below_root),
]


def _identity_header(name: str) -> str:
    if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_-]{0,79}", name):
        raise ValueError(f"{name[:80]!r} is not the name of a header: write one whole name, such as Remote-User")
    if _NO_IDENTITY.fullmatch(name.lower().replace("_", "-")):
        raise ValueError(f"{name} describes the request and not its user: leave it out")
    return name.lower()


def _sorted_once(words: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(set(words)))


class ForwardAuthSettings(Section):
    """The auth server that decides on each request, such as Authelia, Authentik, tinyauth or oauth2-proxy."""

    service: Annotated[str, AfterValidator(plain_name)] = Field(
        description="Name of the auth server's service, from the settings or declared by its members"
    )
    path: Annotated[str, Field(max_length=1000), AfterValidator(check_path)] = Field(
        description="Path at which the auth server decides, such as /api/authz/forward-auth; it may have a query"
    )
    headers: Annotated[tuple[Annotated[str, AfterValidator(_identity_header)], ...], AfterValidator(_sorted_once)] = (
        Field(
            (),
            max_length=32,
            description="Identity headers to copy from the auth server's response into the request, such as "
            "Remote-User. Those that a client sends are removed",
        )
    )
    prefix: _Prefix | None = Field(
        None, description="Path prefix of the protected site that leads to the auth server, such as /oauth2"
    )
    timeout_s: float = Field(5.0, ge=0.1, le=60, description="Time that the auth server has to respond")


ForwardAuth = Annotated[
    ForwardAuthSettings | None,
    Field(description="A table that names the auth server which must allow each request. If it fails, clients get 503"),
    AfterValidator(only_http),
    REQUIRED,
    RULE,
]


def _needs_login[T](exempt: T, info: ValidationInfo) -> T:
    """A key that is missing from `info.data` has a mistake of its own."""
    if exempt and all(info.data.get(key, "") is None for key in ("basic_auth_file", "forward_auth")):
        raise ValueError(
            "needs basic_auth_file or forward_auth in the same table, since no table lifts the rule of another: "
            "move it there"
        )
    return exempt


AuthExemptPaths = Annotated[
    tuple[_Prefix, ...],
    Field(description="Path prefixes that need no password and no login, as clients write them, such as /hooks"),
    AfterValidator(_sorted_once),
    AfterValidator(_needs_login),
    HONOURED,
    RULE,
]


def _method(method: str) -> str:
    if not re.fullmatch(r"[A-Z][A-Z-]{1,19}", method):
        raise ValueError(f"{method[:80]!r} is not a method: write one in capitals, such as OPTIONS")
    return method


AuthExemptMethods = Annotated[
    tuple[Annotated[str, AfterValidator(_method)], ...],
    Field(description="Methods that need no password and no login on any path, such as OPTIONS for CORS preflights"),
    AfterValidator(_sorted_once),
    AfterValidator(_needs_login),
    HONOURED,
    RULE,
]


def is_below(path: str, prefix: str) -> bool:
    return f"{path}/".startswith(f"{prefix}/")
