"""Reads links, headings, tables, code and code blocks of a Markdown page, for generated documents and for tests."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.token import Token

_MARKDOWN: Final = MarkdownIt("commonmark").enable("table")


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced block: the language after its fence, its text, and the anchor of the heading above it."""

    language: str
    text: str
    anchor: str


@dataclass(frozen=True, slots=True)
class Page:
    """One Markdown file."""

    path: Path

    @property
    def links(self) -> tuple[str, ...]:
        """Return the targets of all links and images, except those on the web."""
        targets = (str(each.attrs.get("href", each.attrs.get("src", ""))) for each in self._inline())
        return tuple(target for target in targets if target and not target.startswith(("http:", "https:")))

    @property
    def anchors(self) -> frozenset[str]:
        """Return the anchors of this page's headings, which links have after `#`, by GitHub's rule."""
        tokens = self._tokens()
        return frozenset(anchor_of(tokens[at + 1]) for at, token in enumerate(tokens) if token.type == "heading_open")

    @property
    def blocks(self) -> tuple[Block, ...]:
        """Return all fenced blocks in their order."""
        tokens, anchor, found = self._tokens(), "", []
        for at, token in enumerate(tokens):
            if token.type == "heading_open":
                anchor = anchor_of(tokens[at + 1])
            elif token.type == "fence":
                found.append(Block(token.info, token.content, anchor))
        return tuple(found)

    @property
    def code(self) -> tuple[str, ...]:
        """Return all code of the page: each inline span, and each line of the code blocks."""
        lines = (line for block in self.blocks for line in block.text.splitlines())
        return (*(each.content for each in self._inline() if each.type == "code_inline"), *lines)

    def rows(self, first_column: str) -> Iterator[dict[str, str]]:
        """Return the rows of all tables whose first column has this name, each as `{column: text}`."""
        columns: list[str] = []
        cells: list[str] = []
        for token in self._tokens():
            if token.type == "tr_open":
                cells = []
            elif token.type == "inline":
                cells.append(token.content)
            elif token.type == "thead_close":
                columns = cells
            elif token.type == "tr_close" and columns and columns[0] == first_column:
                yield dict(zip(columns, cells, strict=True))
            elif token.type == "table_close":
                columns = []

    def _tokens(self) -> tuple[Token, ...]:
        return _parsed(self.path.read_text(encoding="utf-8"))

    def _inline(self) -> Iterator[Token]:
        for token in self._tokens():
            yield from token.children or ()


@cache
def _parsed(text: str) -> tuple[Token, ...]:
    return tuple(_MARKDOWN.parse(text))


def anchor_of(heading: Token) -> str:
    """Return the anchor of a heading from the token with its text, by GitHub's rule."""
    text = "".join(each.content for each in heading.children or ())
    return re.sub(r"[^\w\- ]", "", text.lower()).strip().replace(" ", "-")


def spans(cell: str) -> tuple[str, ...]:
    """Return the code spans in a cell of a table."""
    return tuple(each.content for each in _MARKDOWN.parseInline(cell)[0].children or () if each.type == "code_inline")
