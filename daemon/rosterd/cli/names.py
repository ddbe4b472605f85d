"""Shortens names for a narrow column, so that they can still be told apart. Pure."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import takewhile
from operator import eq

_REST_OF_WORD = re.compile(r"[A-Za-z0-9]*")


def shortened(names: Iterable[str], width: int) -> Mapping[str, str]:
    """Return each name in `width` characters, with the word that sets it apart from the most similar name.

    Names that would look alike all the same stay whole.
    """
    ordered = sorted(set(names))
    short = {}
    for before, name, after in zip(["", *ordered], ordered, [*ordered[1:], ""], strict=False):
        shared = max(_shared_length(name, before), _shared_length(name, after))
        word = _REST_OF_WORD.match(name, shared)
        short[name] = _cut(name, word.end() if word else shared, width)
    uses = Counter(short.values())
    return {name: text if uses[text] == 1 else name for name, text in short.items()}


def _shared_length(one: str, other: str) -> int:
    return sum(takewhile(bool, map(eq, one, other)))


def _cut(name: str, needed: int, width: int) -> str:
    """Cut the end of a name, but not before position `needed`; then its beginning."""
    if len(name) <= width:
        return name
    end = max(needed, width - 1)
    text = name if end >= len(name) - 1 else f"{name[:end]}…"
    return text if len(text) <= width else f"…{text[1 - width :]}"
