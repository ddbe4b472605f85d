"""Makes `/help.html` from `docs/guide/troubleshooting.md`.

During an outage the manual may be out of reach, but the balancer is not. Links to other pages become plain text.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.token import Token

from testbed.markdown import anchor_of

MARKDOWN: Final = MarkdownIt("commonmark").enable("table")

FRAME: Final = """\
<!doctype html>
<html lang="en">
<!-- Made by `python -m tools.generated_docs` from docs/guide/troubleshooting.md. -->
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Troubleshooting - rosterd</title>
<link rel="icon" href="page.svg">
<link rel="stylesheet" href="page.css">
</head>
<body class="guide">
<header><h1>Troubleshooting</h1> <p><a href="./">The balancer</a></p></header>
<main>
{body}</main>
</body>
</html>
"""


def guide_page(guide: Path) -> str:
    """Return the HTML of the page."""
    tokens = list(_chapters(MARKDOWN.parse(guide.read_text(encoding="utf-8"))))
    anchors = {str(token.attrs["id"]) for token in tokens if token.type == "heading_open"}
    for token in tokens:
        if token.children:
            token.children = list(_without_foreign_links(token.children, anchors))
    for table in (token for token in tokens if token.type == "table_open"):
        table.attrSet("tabindex", "0")  # on a phone it scrolls, also by the keyboard
    return FRAME.replace("{body}", str(MARKDOWN.renderer.render(tokens, MARKDOWN.options, {})))


def _chapters(tokens: Sequence[Token]) -> Iterator[Token]:
    """Yield the tokens after the title, which the frame has. Each heading gets its anchor."""
    first = next(at for at, token in enumerate(tokens) if token.type == "heading_close") + 1
    for at, token in enumerate(tokens[first:], first):
        if token.type == "heading_open":
            token.attrs["id"] = anchor_of(tokens[at + 1])
        yield token


def _without_foreign_links(tokens: Sequence[Token], anchors: set[str]) -> Iterator[Token]:
    is_foreign = False
    for token in tokens:
        if token.type == "link_open":
            is_foreign = str(token.attrs["href"]).removeprefix("#") not in anchors
        if not (is_foreign and token.type in {"link_open", "link_close"}):
            yield token
