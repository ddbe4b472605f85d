"""The options of a server whose value may be a password or a token. Pure."""

from collections.abc import Iterable, Iterator
from typing import Final

from rosterd_node.shared.server_keywords import split_options

HIDDEN: Final = "…"


def is_free_text(keyword: str) -> bool:
    return keyword.startswith(("agent-send", "redir", "set-proxy-v2-tlv-fmt"))


def without_free_text(options: Iterable[str]) -> Iterator[str]:
    """Yield the words of a server's valid options, with a mark in place of each such value."""
    for keyword, *values in split_options(options):
        yield keyword
        yield from (HIDDEN if is_free_text(keyword) else value for value in values)
