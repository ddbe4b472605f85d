"""Reads the YAML of Compose files, and of what Compose prints."""

import contextlib
from typing import Final

import yaml

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import Document

MAX_DEPTH: Final = 100
"""A real file has about ten levels. Our code walks them recursively, and Compose needs minutes for thousands."""

_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)


def parse_yaml(content: str | bytes) -> Document:
    """Read YAML with every value as text, since Compose and PyYAML differ on what is a number. Raises Refused."""
    if _too_deep_at(content):  # by an alias, or in an included file
        raise Refused(_too_deep("the Compose project"))
    try:
        return {key: value for part in yaml.load_all(content, _LOADER) if part for key, value in part.items()}
    except yaml.YAMLError:
        raise Refused("cannot find `name:` in the Compose file: name the project with -p") from None


def require_shallow(name: str, text: str) -> None:
    """Raise Refused if a file is nested too deep. Any other mistake is left to Compose."""
    if line := _too_deep_at(text):
        raise Refused(_too_deep(f"{name}, line {line},"))


def _too_deep(what: str) -> str:
    return f"{what} is nested more than {MAX_DEPTH} levels deep: flatten it, or write that value as a text"


def _too_deep_at(content: str | bytes) -> int | None:
    """Return the line that passes the limit. The parser's events need no recursion, and reading stops there."""
    depth = 0
    with contextlib.suppress(yaml.YAMLError):
        for event in yaml.parse(content, _LOADER):
            depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
            if depth > MAX_DEPTH:
                return int(event.start_mark.line) + 1
    return None
