"""The value types of the settings.

A valid value needs no further check: text for HAProxy's configuration is one word, an address is well-formed, and
a duration is positive where 0 would mean no limit.
"""

import re
from collections.abc import Callable, Iterator
from functools import cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_interface, ip_network
from pathlib import Path
from typing import Annotated, Any, Final, get_args

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, ValidationInfo, field_validator

from rosterd.model import Endpoint
from rosterd.model.seed import parse_seed
from rosterd.paths import UNIX_PREFIX
from rosterd_node.shared.endpoints import split_endpoint
from rosterd_node.shared.route_syntax import WILDCARD, check_host_length, host_name
from rosterd_node.shared.tags import plain_name


class Section(BaseModel):
    """A section, which refuses unknown keys."""

    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True)

    @field_validator("*", mode="before")
    @classmethod
    def _refuse_misreading(cls, value: object, info: ValidationInfo) -> object:
        """Refuse what pydantic would convert to something that was not meant. `false` for 0 means off, and stays."""
        types = _types_of_key(cls, info.field_name)
        items = value if isinstance(value, list) else [value]
        if types & {int, float} and any(item is True for item in items):
            raise ValueError("it is a number, not a switch: write the number instead of true")
        if Path in types and isinstance(value, str):
            _check_typed_path(value)
        return value


@cache
def _types_of_key(section: type[Section], key: str) -> frozenset[type]:
    return frozenset(_types_in(section.model_fields[key].annotation))


def _types_in(annotation: object) -> Iterator[type]:
    if isinstance(annotation, type):
        yield annotation
    for inner in get_args(annotation):
        yield from _types_in(inner)


def _check_typed_path(text: str) -> None:
    if text.startswith(("~", "$")):
        raise ValueError(f"{text[:80]!r}: neither ~ nor variables are expanded: write the full path")
    if text != text.strip() or text.startswith(('"', "'")) or "\0" in text:
        raise ValueError("holds a blank, a quote or a control character that is not part of a path: remove it")


STORED: Final = {"is_stored": True}
"""The context of validation for settings from a recording."""


def unless_stored(check: Callable[[Any], object]) -> AfterValidator:
    """Return a validator for a rule that a release did not have. Its recordings open with the values that it used."""

    def validate(value: object, info: ValidationInfo) -> object:
        return value if info.context == STORED else check(value)

    return AfterValidator(validate)


Seconds = Annotated[float, Field(ge=0, le=86400)]

PositiveSeconds = Annotated[float, Field(ge=0.001, le=86400)]
"""A duration from a millisecond to a day: intervals and deadlines. HAProxy counts whole milliseconds, and takes 0 for
"no limit" or refuses it."""

Port = Annotated[int, Field(ge=1, le=65535)]

MAX_CONNECTIONS = 2**31 - 1


def _countable(connections: int) -> int:
    if connections > MAX_CONNECTIONS:
        raise ValueError(f"must be at most {MAX_CONNECTIONS:,}: HAProxy would read a larger number as another one")
    return connections


Countable = unless_stored(_countable)
"""A number of connections that fits HAProxy's 32-bit integer."""

MAX_SERVICES = 10_000


def _few_services(services: object) -> object:
    if isinstance(services, list | tuple) and len(services) > MAX_SERVICES:
        raise ValueError(f"there are {len(services):,}, and the limit is {MAX_SERVICES:,}: use several balancers")
    return services


FewServices = BeforeValidator(_few_services)
"""Refuses too many services before the first one is validated."""


def split_host_port(text: str) -> tuple[str, int]:
    """Return host and port of `host:port` or `[v6]:port`; ValueError if the text is neither."""
    host, port = split_endpoint(text, default_port=0)
    if not port or not _begins_with_host(text, host):
        raise ValueError(
            f"'{text}' is not host:port: write both, without a scheme and with a port from 1 to 65535, "
            "as in 127.0.0.1:80 or [::1]:80"
        )
    return host, port


def _begins_with_host(text: str, host: str) -> bool:
    """Return whether it can be resolved: IPv6 in brackets, else a name or IPv4 with labels of 1 to 63 characters."""
    written = text.rpartition(":")[0]
    if ":" in host:
        return written == f"[{host}]"
    return re.fullmatch(r"[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})*\.?", written) is not None


def _one_word(value: str) -> str:
    """Reject characters that would end a word or a line in HAProxy's configuration."""
    if re.search(r"[\s\"'#\\]", value) or not value.isprintable():
        raise ValueError("holds a blank, a quote, '#', a backslash or a control character: write it without them")
    return value


def _host_port(value: str) -> str:
    split_host_port(value)
    return value


HostPort = Annotated[str, AfterValidator(_host_port)]


def _seed(value: str) -> str:
    parse_seed(value)
    return value


SeedName = Annotated[str, AfterValidator(_seed)]
"""A seed as `parse_seed` takes it."""


def _listen(value: str) -> str:
    if not value.startswith(UNIX_PREFIX):
        return _host_port(value)
    if value == UNIX_PREFIX:
        raise ValueError("the path is missing behind unix:")
    return value


Listen = Annotated[str, AfterValidator(_listen)]
"""`host:port` or `unix:PATH`."""

Word = Annotated[str, Field(min_length=1, max_length=255), AfterValidator(_one_word)]
"""Text that is safe as one word of HAProxy's configuration."""


def _bind(value: str) -> str:
    for part in value.split(","):
        if re.fullmatch(r"[0-9]+(-[0-9]+)?", part):
            raise ValueError(f"{part} is a port without its colon: write :{part} for every address")
    return value


Bind = Annotated[Word, unless_stored(_bind)]
"""The addresses of a `bind` line. HAProxy has many forms, and checks them itself."""


def _directory(value: object) -> object:
    if value == "":
        raise ValueError("is empty: write a directory, or . for the working directory")
    return value


Directory = Annotated[Path, BeforeValidator(_directory)]


def _file(value: Path) -> Path:
    if not value.name:
        raise ValueError("names no file: write its path")
    return value


FilePath = Annotated[Path, AfterValidator(_file)]


FILE_NAME = re.compile(r"[A-Za-z0-9_*][A-Za-z0-9_.*@+-]{0,199}")
"""Names of files that are one word in the configuration and in a command."""


def _file_name(value: str) -> str:
    if not FILE_NAME.fullmatch(value):
        raise ValueError("is not the name of a file, of letters, digits and . _ - + @ *")
    return value


FileName = Annotated[str, AfterValidator(_file_name)]
"""The name of a file without its directory."""


def _path_word(value: Path) -> Path:
    _one_word(str(value))
    return value


PathWord = Annotated[FilePath, AfterValidator(_path_word)]
"""A path that is safe as one word of HAProxy's configuration."""


def _absolute(value: Path) -> Path:
    if not value.is_absolute():
        raise ValueError("is not absolute, and HAProxy would take it for a host name: begin it with /")
    return value


SocketPath = Annotated[PathWord, AfterValidator(_absolute)]
"""The path of a socket in the configuration."""


def _auto_or_absolute(value: str) -> str:
    if value != "auto" and not value.startswith("/"):
        raise ValueError(f"'{value}' is neither an absolute path nor auto")
    return value


Chroot = Annotated[Word, AfterValidator(_auto_or_absolute)]
"""The path of a directory, or `auto`."""


def _loopback(value: str) -> str:
    host, _ = split_host_port(value)
    try:
        is_loopback = ip_address(host).is_loopback
    except ValueError:
        raise ValueError(f"'{value}' has a name: write an address, such as 127.0.0.1:9999") from None
    if not is_loopback:
        raise ValueError(f"'{value}' is not on loopback, and every client of it controls HAProxy: write 127.0.0.1")
    return value


LoopbackBind = Annotated[Word, AfterValidator(_loopback)]
"""`address:port` on loopback."""


def _network(value: object) -> IPv4Network | IPv6Network:
    text = str(value).strip()
    try:
        network = ip_network(text, strict=False)
    except ValueError:
        raise ValueError(f"{text[:80]!r} is not an address or a network, such as 10.0.0.5 or 10.0.0.0/8") from None
    if "%" in text:
        raise ValueError(f"{text[:80]!r} has a zone: leave out the % and what follows it")
    if ip_interface(text).ip != network.network_address:
        raise ValueError(f"{text} is ambiguous: write the network, {network}, or the address alone")
    if isinstance(network, IPv6Network) and network.network_address.ipv4_mapped is not None:
        raise ValueError(f"{network} is IPv4 written as IPv6, and matches no address: write it as IPv4")
    return network


Networks = tuple[Annotated[IPv4Network | IPv6Network, BeforeValidator(_network)], ...]


def as_clients_send(value: str) -> str:
    """Return a typed host name without surrounding spaces, and in its `xn--` form."""
    name = value.strip(" \t\u00a0")
    if name.isascii():
        return name
    import idna  # noqa: PLC0415  large tables, rarely needed; Python's own codec differs from browsers for ß

    wildcard = WILDCARD if name.startswith(WILDCARD) else ""
    try:
        return wildcard + idna.encode(name.removeprefix(wildcard), uts46=True).decode()
    except UnicodeError as error:
        raise ValueError(f"{value!r} is not a host name, such as www.example.org: {error}") from None


def _host_name(value: str) -> str:
    value = as_clients_send(value)
    if value == "*":
        raise ValueError("'*' is every host: leave hosts out, and make the service the first one")
    return host_name(value)


HostName = Annotated[str, AfterValidator(_host_name)]
"""A host name as a client sends it, without a port; or a wildcard, `*.` and the end of such names."""


MAX_REPEATS = 3
"""Repetitions in a tag's pattern: each one multiplies the time that a value may take by the value's length."""

_ATOM = r"(?:\[\^?(?:[A-Za-z0-9._:/-]|\\[dw.-])+\]|\\[dw.]|[A-Za-z0-9._:/-])"
_REPEAT = re.compile(r"[*+?]|\{\d{1,2}(?:,\d{0,2})?\}")
_PATTERN = re.compile(rf"(?:{_ATOM}(?:{_REPEAT.pattern})?)+(?:\|(?:{_ATOM}(?:{_REPEAT.pattern})?)+)*", re.ASCII)


def _tag_pattern(value: str) -> str:
    """Accept only patterns that cannot backtrack badly: no groups, and few repetitions."""
    if not _PATTERN.fullmatch(value):
        raise ValueError(f"'{value}' is not made of letters, classes such as [a-z0-9-], repetitions and '|' alone")
    if len(_REPEAT.findall(value)) > MAX_REPEATS:
        raise ValueError(f"'{value}' has more than {MAX_REPEATS} repetitions (*, +, ?, {{m,n}}): simplify it")
    try:
        re.compile(value, re.ASCII)
    except re.error as error:
        raise ValueError(f"'{value}' is no regular expression: {error}") from None
    return value


TagPattern = Annotated[str, Field(max_length=200), AfterValidator(_tag_pattern)]


def _tag_name(value: str) -> str:
    if hasattr(dict, value):
        raise ValueError(f"'{value}' cannot be the name of a tag in templates: choose another one")
    return plain_name(value)


TagName = Annotated[str, AfterValidator(_tag_name)]
"""The name of a tag, which is no method of a dictionary: templates write `server.tags.NAME`."""


def _plain_host_name(value: str) -> str:
    value = as_clients_send(value)
    check_host_length(value)
    if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9._-]*", value):
        raise ValueError(f"'{value}' is not a host name without a port, such as balancer or www.example.org")
    return value


PlainHostName = Annotated[str, AfterValidator(_plain_host_name)]
"""One host name, without a port or a wildcard."""


_BIND = re.compile(
    r"(?P<family>ipv[46]@)?(?P<host>\*|[0-9.]*|\[[0-9A-Fa-f:.]+\]|[0-9A-Fa-f:]+)"
    r":(?P<first>\d{1,5})(?:-(?P<last>\d{1,5}))?"
)
_MAX_PORTS = 1000


def bind_endpoints(text: str) -> Iterator[Endpoint]:
    """Yield the endpoints of the binds in a text; 0.0.0.0 and :: mean every address; names and paths are skipped."""
    for part in text.split(","):
        match = _BIND.fullmatch(part.strip())
        if match is None:
            continue
        host = match["host"].strip("[]")
        if host in ("", "*"):
            host = "::" if match["family"] == "ipv6@" else "0.0.0.0"  # noqa: S104  what the bind says
        try:
            address = ip_address(host)
        except ValueError:
            continue  # HAProxy reports the error
        first = int(match["first"])
        last = int(match["last"] or match["first"])
        for port in range(first, min(last, first + _MAX_PORTS, 65535) + 1):
            yield address, port
