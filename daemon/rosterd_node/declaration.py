"""The tags by which a member declares a service. No I/O.

Any member chooses its tags freely. So the values of a `Declaration` are as safe as those of the settings file, and the
text of an error is short and printable. Whether a member may declare them is for each balancer to decide.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from rosterd_node import route_syntax
from rosterd_node.tags import BALANCER, LISTS, TagError, plain_name, quoted, switch

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

OPTIONS = ("strip_path", "check", "sticky", "protocol")
"""They count only beside `hosts` or `paths`."""

TAGS = (*LISTS, *OPTIONS)

_Value = TypeVar("_Value")


class DeclarationError(TagError):
    """A tag of a declaration is not valid. The text has the tag and the remedy."""


@dataclass(frozen=True, slots=True)
class Declaration:
    """The service `role` as one member declares it. Lists are sorted, and None leaves a key to the balancer."""

    role: str
    hosts: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    strip_path: bool | None = None
    check: str | None = None
    sticky: str | None = None
    protocol: str | None = None


def declares(tags: Mapping[str, str]) -> bool:
    """Return whether the tags are meant as a declaration, valid or not."""
    return "hosts" in tags or "paths" in tags


def parse(tags: Mapping[str, str]) -> Declaration | None:
    """Return what the tags declare; None if they have neither `hosts` nor `paths`.

    Raises:
        DeclarationError: for the first tag that is not valid.
    """
    if not declares(tags):
        return None
    if (role := _read(tags, "role", _role)) is None:
        raise DeclarationError("tag role is missing: set it to the name of the service, such as role=shop")
    declaration = Declaration(
        role=role,
        hosts=_read(tags, "hosts", partial(_list, _host)) or (),
        paths=_read(tags, "paths", partial(_list, _path)) or (),
        strip_path=_read(tags, "strip_path", _switch),
        check=_read(tags, "check", route_syntax.check_path),
        sticky=_read(tags, "sticky", partial(_choice, ("cookie", "source"), "cookie or source")),
        protocol=_read(tags, "protocol", partial(_choice, ("h1", "h2"), "h1 for HTTP/1.1, or h2 for HTTP/2 and gRPC")),
    )
    if declaration.strip_path and not declaration.paths:
        raise DeclarationError("tag strip_path: there is no prefix to remove: add one, as in paths=/api")
    return declaration


def not_made(role: str) -> str:
    """Return the message for a declaration that no balancer has a service for."""
    return (
        f"no balancer has made the service {role}: their settings need a [[declared]] block that allows its hosts, and "
        "their logs have `declaration.refused` with any other reason"
    )


def _read(tags: Mapping[str, str], tag: str, reader: Callable[[str], _Value]) -> _Value | None:
    if tag not in tags:
        return None
    try:
        return reader(tags[tag].strip())
    except ValueError as error:
        raise DeclarationError(f"tag {tag}: {error}") from None


def _role(text: str) -> str:
    if text == BALANCER:
        raise ValueError(f"{BALANCER} is the role of the balancers: choose another name for the service")
    return plain_name(text)


def _list(read_item: Callable[[str], str], text: str) -> tuple[str, ...]:
    items = [item for part in text.split(",") if (item := part.strip())]
    if not items:
        raise ValueError("it is empty: give it a value, or remove it")
    for item in items:
        if not (item.isascii() and item.isprintable()) or "\\" in item:  # the daemon shows other bytes as escapes
            raise ValueError(f"{quoted(item)} is not plain ASCII: write a name as xn--…, and percent-encode a path")
        if not set(item).isdisjoint(" ;\"'`"):
            raise ValueError(f"{quoted(item)} is not one value: separate values with commas, and leave out quotes")
    return tuple(sorted(set(map(read_item, items))))


def _host(text: str) -> str:
    if text == "*":
        raise ValueError("'*' is every host: write paths instead, such as paths=/api")
    if "/" in text:
        raise ValueError(f"{quoted(text)} is more than a host name: leave out the scheme, and put a path into paths")
    return route_syntax.host_name(text).lower()


def _path(text: str) -> str:
    if len(text) > route_syntax.MAX_PATH_PREFIX:
        raise ValueError(f"{quoted(text)} has more than {route_syntax.MAX_PATH_PREFIX} characters: shorten it")
    return route_syntax.path_prefix(route_syntax.one_literal_prefix(text))


def _switch(text: str) -> bool:
    if (is_on := switch(text)) is None:
        raise ValueError(f"{quoted(text)} is not a switch: write true or false")
    return is_on


def _choice(allowed: tuple[str, ...], remedy: str, text: str) -> str:
    if text.lower() not in allowed:
        raise ValueError(f"{quoted(text)} is not known: write {remedy}")
    return text.lower()
