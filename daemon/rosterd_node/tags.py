"""A node's tags: as people type them, and their size as Serf counts it. No I/O."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

MAX_BYTES = 512
"""Serf's limit for all tags of a member, after encoding."""

FIXED = {"node": "--name", "role": "--role", "port": "--port"}
"""Tags that the agent takes from its settings at each start, and the option of `join` for each."""

STATES = ("ready", "drain", "maint")

_KEY = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,69}")
_NUMBERS = {"port": range(1, 65536), "weight": range(257)}
_SHORT_MAP, _SHORT_TEXT = 16, 32


class TagError(ValueError):
    """A tag that Serf or the balancers would refuse."""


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
        return key != "state", key.partition(".")[0] != "port", not key.startswith("state."), len(key + tags[key])

    kept = dict(required)
    for key in sorted(tags, key=rank):
        if encoded_size({**kept, key: tags[key]}) <= MAX_BYTES:
            kept[key] = tags[key]
    return kept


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
            value = _value(parse_key(key), value)
            if tags.setdefault(key, value) != value:
                raise TagError(f"the tag {key} is given twice: keep one value")
    return tags


def parse_key(key: str) -> str:
    """Return the name of a tag that may be changed; TagError for any other."""
    if not _KEY.fullmatch(key):
        raise TagError(
            f"{key!r} is not the name of a tag: use up to 70 letters, digits, '.', '_' and '-', a letter first"
        )
    if key in FIXED:
        other = "; `rosterd-node service NAME --port PORT` sets the port in one service" if key == "port" else ""
        raise TagError(f"the tag {key} is set by `rosterd-node join {FIXED[key]}`{other}")
    return key


def _value(key: str, value: str) -> str:
    kind = key.partition(".")[0]
    if kind == "state":
        if value.lower() not in STATES:
            raise TagError(f"{key}={value}: the state is one of {', '.join(STATES)}")
        return value.lower()
    if (allowed := _NUMBERS.get(kind)) is None:
        return value
    if not re.fullmatch(r"[0-9]{1,9}", value) or int(value) not in allowed:
        raise TagError(f"{key}={value}: the {kind} is a whole number from {allowed[0]} to {allowed[-1]}")
    return str(int(value))
