"""A template with the files that it includes, as they were read. Without Jinja2: another process renders it."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

SHIPPED = "rosterd:shipped"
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


@dataclass(frozen=True, slots=True)
class Part:
    """An included file, by its name in the template. `label` is its path."""

    name: str
    source: str
    label: str = field(compare=False)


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
    def may_name_balancers(self) -> bool:
        """False if the template does not use the variables for balancers, which then need not be tracked."""
        sources = (self.source, *(part.source for part in self.parts))
        return any(_BALANCERS.search(_COMMENT.sub("", source)) for source in sources)


def may_include(source: str) -> bool:
    """Return False if the source has no tag that names another file; a comment may look like one."""
    return _INCLUDES.search(source) is not None
