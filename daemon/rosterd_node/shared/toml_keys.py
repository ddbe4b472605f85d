"""The limit of nesting in files that users write, and its check for the keys of TOML."""

from __future__ import annotations

import re

MAX_DEPTH = 32

_TOML_TEXT = re.compile(
    r'''"""(?:[^"\\]|\\.|"(?!""))*+"{0,5}|"(?:[^"\\\n]|\\.)*+"?|''' r"'''(?:[^']|'(?!''))*+'{0,5}|'[^'\n]*+'?|#[^\n]*+",
    re.DOTALL,
)
"""A string or a comment. One that is not closed matches too, so that no text is searched twice."""
_DEEP_KEY = re.compile(rf"(?:\.[\w \t-]++){{{MAX_DEPTH}}}")


def refuse_deep_keys(text: str) -> None:
    """Raise ValueError for a key with too many dots. The parser's time and memory grow with their square."""
    bare = _TOML_TEXT.sub(lambda found: "_" + "\n" * found[0].count("\n"), text)
    if key := _DEEP_KEY.search(bare):
        line = bare.count("\n", 0, key.start()) + 1
        raise ValueError(f"line {line}: a key is nested more than {MAX_DEPTH} levels deep by its dots: remove them")
