"""The keys that refuse, redirect or rewrite the requests of a service. Pure. docs/reference/access.md is their manual.

Services with equal rules share one set of lines in the template, and the map names the set of each service. So a
further service with known rules is a map entry, and costs the requests of other services nothing.
"""

import re
from collections.abc import Mapping
from hashlib import blake2b
from pathlib import PurePath
from typing import TYPE_CHECKING, Annotated, Final

from pydantic import AfterValidator, Field, PlainSerializer, PlainValidator, ValidationInfo, WithJsonSchema

from rosterd.model.memo import once_for_each
from rosterd.model.watched_file import WatchedFile
from rosterd.services.keys import HONOURED, REQUIRED, RULE, SINGULAR, TAG_LIST, TAG_SWITCH, honoured, marked
from rosterd.values import HostName, Networks
from rosterd_node.shared.route_syntax import WILDCARD
from rosterd_node.shared.tags import plain_name

if TYPE_CHECKING:
    from pydantic import BaseModel


_ACCESS_KEYS: Final = ("allow", "basic_auth_file", "forward_auth", "rate_limit_per_s")
MAX_HEADER_BYTES: Final = 4096
_FRAMING: Final = frozenset({"connection", "content-length", "keep-alive", "te", "transfer-encoding", "upgrade"})


def _not_for_canary[T](value: T, info: ValidationInfo) -> T:
    if value and (main := info.data.get("canary_of")):
        raise ValueError(f"a canary has the rules of its main service: set it on {main}")
    return value


def only_http[T](value: T, info: ValidationInfo) -> T:
    if value and info.data.get("mode") == "tcp":
        raise ValueError("is for mode http: leave it out")
    return _not_for_canary(value, info)


_OF_HTTP = AfterValidator(only_http)


def _some_networks(networks: Networks | None, info: ValidationInfo) -> Networks | None:
    if networks == ():
        raise ValueError('is empty: name networks, such as ["10.0.0.0/8"], or leave the key out to allow all')
    return _not_for_canary(networks, info)


Allow = Annotated[
    Networks | None,
    Field(description="Networks of the only clients that may use the service. Others get 403; with mode tcp, a reset"),
    AfterValidator(_some_networks),
    REQUIRED,
    RULE,
    TAG_LIST,
]


def _watched_file(value: object) -> WatchedFile | None:
    if value is None or isinstance(value, WatchedFile):
        return value
    if not (isinstance(value, str | PurePath) and str(value).startswith("/") and str(value).isprintable()):
        raise ValueError("is not the full path of a file: begin it with /, as in /etc/rosterd/users")
    return WatchedFile(str(value))


_File = Annotated[
    WatchedFile | None,
    PlainValidator(_watched_file),
    PlainSerializer(lambda file: file and file.path),  # a recording never has the content
    WithJsonSchema({"type": "string", "format": "path"}),
    _OF_HTTP,
]

BasicAuthFile = Annotated[
    _File,
    Field(description="An htpasswd file with the users that may use the service; other clients get 401. It is watched"),
    REQUIRED,
    RULE,
]

RateLimit = Annotated[
    Annotated[float, Field(ge=0.01, le=10_000)] | None,
    Field(
        description="Requests per second that one client may send to each balancer; further ones get 429. An IPv6 "
        "client is its /64"
    ),
    _OF_HTTP,
    HONOURED,
    RULE,
]


def _needs_rate(burst: int | None, info: ValidationInfo) -> int | None:
    if burst and info.data.get("rate_limit_per_s", "") is None:
        raise ValueError("has a meaning only with rate_limit_per_s: set that too, or leave it out")
    return burst


RateLimitBurst = Annotated[
    Annotated[int, Field(ge=1, le=100_000)] | None,
    Field(description="Requests that a client may send at once. The default is 100, or `rate_limit_per_s` if higher"),
    AfterValidator(_needs_rate),
    HONOURED,
    RULE,
]


def _redirected_names(names: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
    if wildcard := next((name for name in names if name.startswith(WILDCARD)), None):
        raise ValueError(f"{wildcard} is a wildcard: write whole names, such as www.example.org")
    hosts = info.data.get("hosts", ("unknown",))
    if names and (not hosts or hosts[0].startswith(WILDCARD)):
        raise ValueError("leads to the first name of `hosts`: put a name there that is no wildcard")
    return tuple(dict.fromkeys(name.lower() for name in names))


RedirectFrom = Annotated[
    tuple[HostName, ...],
    Field(description="Names that are permanently redirected to the first name of `hosts`, with path and query"),
    _OF_HTTP,
    AfterValidator(_redirected_names),
    honoured("redirect_from"),
    SINGULAR,
    TAG_LIST,
]


def _headers(headers: Mapping[str, str]) -> Mapping[str, str]:
    """Values may be secrets, so no message repeats one."""
    for name, value in headers.items():
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_-]*", name):
            raise ValueError(f"{name[:80]!r} is not the name of a header: write letters, digits, '-' and '_'")
        if name.lower() in _FRAMING or (name.lower() == "host" and not value):
            raise ValueError(f"{name} is part of the protocol, which HAProxy manages: leave it out")
        if not (value.isascii() and value.isprintable()) or value != value.strip():
            raise ValueError(f"the value of {name} is not one line of ASCII without blanks around it: correct it")
    if len({name.lower() for name in headers}) < len(headers):
        raise ValueError("has one name in two spellings: remove one")
    if (size := header_bytes(headers)) > MAX_HEADER_BYTES:
        raise ValueError(f"need {size:,} bytes, and the limit is {MAX_HEADER_BYTES:,}: shorten them")
    return headers


def header_bytes(headers: Mapping[str, str]) -> int:
    """Return the room that headers take in HAProxy's buffer, which adds 8 bytes to each."""
    return sum(len(name) + len(value) + 8 for name, value in headers.items())


_Headers = Annotated[Mapping[str, str], AfterValidator(_headers), _OF_HTTP, HONOURED, RULE]

RequestHeaders = Annotated[
    _Headers,
    # Left out of recordings, since a value may be a token.
    Field(exclude=True, description="Headers to set in each request, as literal text; an empty value removes one"),
]

ResponseHeaders = Annotated[
    _Headers,
    Field(description="Headers to set in each response, HAProxy's own included; an empty value removes one"),
]

Compress = Annotated[
    bool,
    Field(description="Compress text, HTML, CSS, JavaScript, JSON, XML and SVG with gzip, unless the server has"),
    _OF_HTTP,
    honoured("compression algo"),
    TAG_SWITCH,
]

Maintenance = Annotated[
    bool,
    Field(description="Respond to every request with 503 and the maintenance page, as `rosterd maint --service` does"),
    _OF_HTTP,
    honoured(":MAINTENANCE"),
]

MaintenanceFile = Annotated[
    _File,
    Field(description="An HTML file that replaces the built-in maintenance page. It is watched"),
    HONOURED,
    RULE,
]

RestorePrefix = Annotated[
    bool,
    Field(description="With `strip_path`, redirect /app to /app/, and put the prefix back into a response's Location"),
    _OF_HTTP,
    honoured("restore_prefix"),
    RULE,
    TAG_SWITCH,
]

RuleSetNames = Annotated[
    tuple[Annotated[str, AfterValidator(plain_name)], ...],
    Field(description="Names of the sets `[rules.NAME]` that apply as well. A set never lifts a rule"),
    AfterValidator(_not_for_canary),
    TAG_LIST,
]


@once_for_each
def rule_set(service: BaseModel) -> str | None:
    """Return the name that services with equal rules share; None without any. No service can have this name."""
    rules = {key: value for key in sorted(marked(type(service), RULE)) if (value := getattr(service, key))}
    if not rules:
        return None
    # Wide enough that no two sets get one name: one of the services would have the rules of the other.
    return "rules:" + blake2b(repr(rules).encode(), digest_size=8).hexdigest()


def has_access_rules(service: BaseModel) -> bool:
    return any(getattr(service, key) for key in _ACCESS_KEYS)
