"""Cuts a large file of a template into pieces, so that an edit compiles only the pieces that it changes. Pure.

The file keeps its head, and includes the pieces in their order. That gives the same output, by these rules:

- A piece begins with a line that begins a proxy, so no tag strips whitespace across a cut.
- The head reaches to the last tag that defines a name, since an included file would keep its names to itself.
- A file with `extends` or a `block` stays whole.
- A cut must lie outside of all tags and statements. The count here only guesses that. The proof is that the head and
  each piece parse on their own; if one does not, the caller takes the whole file.

The line at a cut alone decides whether there is one, so an edit elsewhere moves no cut.
"""

import re
from collections import Counter
from collections.abc import Iterator
from hashlib import blake2b
from itertools import pairwise
from typing import Final, NamedTuple
from zlib import crc32

PIECE_PREFIX: Final = "piece:"

SECTIONS_IN_PIECE: Final = 16
"""On average. Each piece costs a little at each rendering, so at each change of a server."""

_INHERITS: Final = re.compile(r"\{%[-+]?\s*(?:extends|block)\b")
_DEFINES: Final = re.compile(r"\{%[-+]?\s*(?:set|macro|import|from)\b")
_OUTLINE: Final = re.compile(
    r"\{#(?s:.*?)(?:#\}|\Z)"
    r"|\{%[-+]?\s*(?:(?P<opens>for|if|macro|call|filter|with|raw|autoescape|set\s+\w+\s*-?%)|(?P<closes>end))"
    r"|\n(?=(?P<heading>(?:backend|listen|frontend) .*))"
)


class Piece(NamedTuple):
    name: str
    """Unique in a template. An edit elsewhere does not change it."""
    source: str
    lines_above: int


class Cut(NamedTuple):
    """`head` ends with a tag that includes each of the `pieces`. A file that stays whole has none."""

    head: str
    pieces: tuple[Piece, ...]


def cut(file: str, source: str) -> Cut:
    starts = [] if _INHERITS.search(source) else list(_starts_of_pieces(source))
    if not starts:
        return Cut(source, ())
    head = source[: starts[0]]
    lines_above = _line_count(head)
    pieces = []
    repeats = Counter[str]()
    for start, end in pairwise((*starts, len(source))):
        text = source[start:end]
        repeats[text] += 1
        digest = blake2b(ascii((file, repeats[text], text)).encode(), digest_size=16)
        pieces.append(Piece(PIECE_PREFIX + digest.hexdigest(), text, lines_above))
        lines_above += _line_count(text)
    includes = "".join(f'{{% include "{piece.name}" %}}' for piece in pieces)
    return Cut(head + includes, tuple(pieces))


def _starts_of_pieces(source: str) -> Iterator[int]:
    last_definition = max((found.end() for found in _DEFINES.finditer(source)), default=0)
    depth = 0
    for found in _OUTLINE.finditer(source):
        depth = max(0, depth + bool(found["opens"]) - bool(found["closes"]))
        if found["heading"] and depth == 0 and found.end() > last_definition and _is_chosen(found["heading"]):
            yield found.end()


def _is_chosen(heading: str) -> bool:
    return crc32(heading.encode("utf-8", "surrogatepass")) % SECTIONS_IN_PIECE == 0


def _line_count(text: str) -> int:
    """Count as Jinja does, for which a carriage return alone ends a line too."""
    return text.count("\n") + text.count("\r") - text.count("\r\n")
