"""The grammar of tags, for the daemon, `rosterd-node` and the registrar; and their size as Serf counts it. No I/O."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

MAX_BYTES = 512
"""Serf's limit for all tags of a member, after encoding."""

FIXED = {"node": "--name", "role": "--role", "port": "--port"}
"""Tags that the agent takes from its settings at each start, and the option of `join` for each."""

PORT_COUNT = "port_count"
"""The tag with the number of neighbouring ports on which a machine serves, beginning with its `port`."""
MAX_PORTS = 64

STATES = ("ready", "drain", "maint")

LISTS = ("hosts", "paths")
"""Tags whose values are lists with commas."""

BALANCER = "balancer"
"""The role of the nodes whose HAProxy serves the others."""

REGISTRAR = "registrar"
"""The tag of a member that a registrar has started for a labelled container. Its value is OWNER/ENDPOINT."""
CONTAINER = "registrar.container"
"""The short id of the container, which a restart leaves as it is. It is left out if the tags have no room for it."""
PORT_SOURCE = "registrar.port"
"""`image` if the tag `port` is not from a label."""
MISSPELT = "registrar.misspelt."
"""With a protection after it, the tag that names a label which asks for that protection under a wrong prefix."""
HEALTH = "registrar.health"
UNHEALTHY = "unhealthy"
"""The tag and its value while the container's HEALTHCHECK fails. It counts as a drain that `ready` does not end."""

KEY = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,69}")
KEY_RULE = "up to 70 letters, digits, '.', '_' and '-', a letter first"

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
"""The name of a service or a role."""

VALUE = re.compile(r"[A-Za-z0-9._:/-]{1,64}")
"""A value without a special meaning to HAProxy, a shell or a terminal."""
VALUE_RULE = "1 to 64 letters, digits, '.', '_', ':', '/' or '-'"

NUMBER = re.compile(r"[0-9]{1,5}")

_NUMBERS = {"port": range(1, 65536), PORT_COUNT: range(1, MAX_PORTS + 1), "weight": range(257)}
_SWITCH = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)
_QUOTED_LENGTH = 80
_SHORT_MAP = 16
_SHORT_TEXT = 32


class TagError(ValueError):
    """A tag that Serf or the balancers would refuse."""


# --- values -----------------------------------------------------------------------------------------------------


def canonical(key: str, value: str) -> str | None:
    """Return a port, count, weight or state in its usual form, or None if it is not valid. Other tags stay.

    `port.SERVICE` is a port too, and so on.
    """
    kind = key.partition(".")[0]
    if kind == "state":
        return value.lower() if value.lower() in STATES else None
    if (allowed := _NUMBERS.get(kind)) is None:
        return value
    return str(int(value)) if NUMBER.fullmatch(value) and int(value) in allowed else None


def expected(key: str) -> str:
    """Return what `canonical` accepts for a port, weight or state."""
    allowed = _NUMBERS.get(key.partition(".")[0])
    return f"a number from {allowed[0]} to {allowed[-1]}" if allowed else f"one of {', '.join(STATES)}"


def plain_name(value: str) -> str:
    """Accept the name of a service, a role or a tag in a template."""
    if not NAME.fullmatch(value):
        raise TagError(
            f"{quoted(value)} is not a name: write 1 to 64 letters, digits, '.', '_' and '-', a letter or digit first"
        )
    return value


def switch(value: str) -> bool | None:
    """Return the meaning of `true` or `false` in their usual spellings; None for another text."""
    return _SWITCH.get(value.lower())


def is_unhealthy(tags: Mapping[str, str]) -> bool:
    return tags.get(HEALTH) == UNHEALTHY


def quoted(text: str) -> str:
    """Return a text of any origin for a message: short, in quotes, and without control characters."""
    return repr(text[:_QUOTED_LENGTH]) + ("…" if len(text) > _QUOTED_LENGTH else "")


# --- size -------------------------------------------------------------------------------------------------------


def encoded_size(tags: Mapping[str, str]) -> int:
    """Return the size that Serf compares with its limit: a marker byte, and a msgpack map without the str8 format."""
    sizes = [len(text.encode(errors="replace")) for pair in tags.items() for text in pair]
    return 1 + (1 if len(tags) < _SHORT_MAP else 3) + sum(size + (1 if size < _SHORT_TEXT else 3) for size in sizes)


def require_room(tags: Mapping[str, str]) -> None:
    """Raise TagError unless the tags fit, with room for a drain."""
    size = encoded_size({**tags, "state": "drain"})
    if size > MAX_BYTES:
        raise TagError(
            f"the tags would take {size} bytes, `state=drain` included, and Serf allows {MAX_BYTES}: shorten or "
            "delete some"
        )


def fitting(tags: Mapping[str, str], required: Mapping[str, str]) -> dict[str, str]:
    """Return `required`, which must fit, with as many of `tags` as fit: the state and the ports first, then short ones.

    Serf writes its tags file before it checks the size, so a refused `serf tags` leaves one that stops its start.
    """

    def rank(key: str) -> tuple[bool, bool, bool, int]:
        is_port = key.partition(".")[0] in ("port", PORT_COUNT)
        return key != "state", not is_port, not key.startswith("state."), len(key + tags[key])

    kept = dict(required)
    for key in sorted(tags, key=rank):
        if encoded_size({**kept, key: tags[key]}) <= MAX_BYTES:
            kept[key] = tags[key]
    return kept


# --- as people type them ----------------------------------------------------------------------------------------


def misread(pair: str) -> str:
    """Return the remedy if `key=value` would not give the tag that was meant; else an empty text."""
    if re.match(r"[^=]*=[^=]*[\s;][A-Za-z][\w.-]*=", pair):
        return f"{pair!r} would be one tag: separate tags with commas"
    if re.fullmatch(r"""[^=]*=\s*(["']).*\1\s*""", pair):
        return f"{pair!r} would have the quotes in its value: remove them"
    return ""


def parse_tags(words: Iterable[str]) -> dict[str, str]:
    """Parse `key=value` words. A comma before another `key=` separates two tags; blanks around the parts are dropped.

    Raises:
        TagError: a word is no tag, or has a value for which the balancers would quarantine the node.
    """
    tags: dict[str, str] = {}
    for word in words:
        for pair in re.split(r",(?=\s*[\w.-]+\s*=)", word):
            key, equals, value = (part.strip() for part in pair.partition("="))
            if not equals or not value.isprintable():
                raise TagError(f"{pair!r} is not a tag: write KEY=VALUE in printable text, such as weight=10")
            if remedy := misread(pair):
                raise TagError(remedy)
            if (valid := canonical(parse_key(key), value)) is None:
                raise TagError(f"{key}={value}: write {expected(key)}")
            if tags.setdefault(key, valid) != valid:
                raise TagError(f"the tag {key} is given twice: keep one value")
    return tags


def parse_key(key: str) -> str:
    """Return the name of a tag that may be changed; TagError for any other."""
    if not KEY.fullmatch(key):
        raise TagError(f"{key!r} is not the name of a tag: use {KEY_RULE}")
    if key in FIXED:
        other = "; `rosterd-node service NAME --port PORT` sets the port in one service" if key == "port" else ""
        raise TagError(f"the tag {key} is set by `rosterd-node join {FIXED[key]}`{other}")
    return key
