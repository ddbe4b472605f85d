"""Copies the machine's pip configuration into a root file system.

`pip config list` has all settings that apply, from files of every level and from the environment. Settings for the
sources of packages are kept. Each file and directory in them becomes available inside under its own path.
"""

import ast
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from urllib.parse import unquote, urlsplit

KEPT = frozenset(
    {
        *("cert", "client-cert", "proxy", "trusted-host", "default-timeout", "timeout", "retries"),
        *("index-url", "extra-index-url", "find-links", "no-index", "constraint"),
    }
)
INSIDE = PurePosixPath("/srv/machine")


@dataclass(frozen=True, slots=True)
class PipSettings:
    """The text of a pip.conf, and the paths of this machine that it needs, with their paths inside."""

    text: str
    shown: dict[str, str] = field(default_factory=dict)


def carried(listed: str, exists: Callable[[str], bool]) -> PipSettings:
    """Return the settings for a root file system.

    Args:
        listed: The output of `pip config list`.
        exists: True for a path of this machine that exists.
    """
    settings: dict[str, str] = {}
    for line in listed.splitlines():
        key, equals, value = line.partition("=")
        # The levels are in any order. The environment takes precedence.
        level, _, name = key.rpartition(".")
        if equals and name in KEPT and (name not in settings or level == ":env:"):
            settings[name] = str(ast.literal_eval(value))
    shown: dict[str, str] = {}
    lines = ["[global]"]
    for name, value in sorted(settings.items()):
        words = [word for word in (_inside(word, shown, exists) for word in value.split()) if word]
        # pip keeps the line break before a value that starts on its own line.
        lines.append(f"{name} = " + "\n    ".join(words))
    return PipSettings("\n".join(lines) + "\n", shown)


def _inside(word: str, shown: dict[str, str], exists: Callable[[str], bool]) -> str:
    """Return a word of a value as it is inside, or an empty text for a local path that does not exist."""
    is_url = word.startswith("file://")
    path = unquote(urlsplit(word).path) if is_url else word
    if not path.startswith("/"):
        return word
    if not exists(path):
        return ""
    whole = PurePosixPath(path)
    # The pages of an index link to files beside them.
    outer = whole.parent if is_url and whole.parent != whole.parent.parent else whole
    inside = shown.setdefault(str(outer), str(INSIDE / f"{len(shown)}-{outer.name}"))
    return f"{'file://' if is_url else ''}{PurePosixPath(inside) / whole.relative_to(outer)}"
