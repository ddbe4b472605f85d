"""A template with the files that it includes, as they were read. Without Jinja2: another process renders it."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

SHIPPED_PREFIX = "rosterd:"
"""Begins the name of each file that came with this version: the shipped template and its fragments."""

SHIPPED = f"{SHIPPED_PREFIX}shipped"
"""The name under which a template extends the one that came with this version. Public interface."""

MAX_TEXT = 4 * 1024 * 1024
"""Maximum characters of a rendered configuration: ten thousand servers need less than a million."""

MAX_SOURCE = 512 * 1024
"""Maximum characters of a template with its included files: the daemon itself parses them for names of files."""

MAX_FRAME = 1024 * 1024
"""Maximum characters of a configuration without members, or with sample members."""

TEXT_PER_SERVICE = 4096
"""Further characters for each service: the limits are meant for endless loops, not for many services."""

_COMMENT = re.compile(r"\{#.*?#\}|^ *#[^{\n]*$", re.DOTALL | re.MULTILINE)
"""A comment of Jinja, or one of HAProxy without a tag."""
_BALANCERS = re.compile(r"\bbalancers?\b")
_INCLUDES = re.compile(r"\{%[-+]?\s*(?:include|import|from|extends)\b")
_INCLUDES_SHIPPED = re.compile(rf'(?m)^\{{% (?:include|from|extends) "({SHIPPED_PREFIX}[a-z]+)" (?:%\}}|import )')
_JINJA_COMMENT = re.compile(r"(?ms)^\{#.*?#\}")


@dataclass(frozen=True, slots=True)
class Part:
    """An included file, by its name in the template. `label` is its path."""

    name: str
    source: str
    label: str = field(compare=False)

    @property
    def is_shipped(self) -> bool:
        return self.name.startswith(SHIPPED_PREFIX)


@dataclass(frozen=True, slots=True)
class Template:
    """`label` is the path that error messages name.

    `parts` are the files that it includes or extends, directly or through others. `absent` has the names of those that
    cannot be read, each with the reason.
    """

    label: str = field(compare=False)
    source: str
    parts: tuple[Part, ...] = ()
    absent: tuple[tuple[str, str], ...] = field(default=(), compare=False)

    @property
    def labels(self) -> frozenset[str]:
        return frozenset((self.label, *(part.label for part in self.parts)))

    @property
    def may_ignore_lines(self) -> bool:
        """False if no file extends another one, or if one is the shipped template: an ignored line is then an error."""
        if any(part.name == SHIPPED for part in self.parts):
            return False
        return any("extends" in source for source in (self.source, *(part.source for part in self.parts)))

    @property
    def may_name_balancers(self) -> bool:
        """False if the template does not use the variables for balancers, which then need not be tracked."""
        sources = (self.source, *(part.source for part in self.parts))
        return any(_BALANCERS.search(_COMMENT.sub("", source)) for source in sources if "balancer" in source)


def plain_includes(source: str) -> tuple[str, ...] | None:
    """Return the names that a source includes, if there are only shipped ones; None if it takes a parser to tell."""
    if not _INCLUDES.search(source):
        return ()
    code = _JINJA_COMMENT.sub("", source)
    names = _INCLUDES_SHIPPED.findall(code)
    is_plain = len(names) == len(_INCLUDES.findall(code)) and "{#" not in code and "endraw" not in code
    return tuple(names) if is_plain else None
