"""A template with the files that it includes, as they were read. Without Jinja2: another process renders it."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache, lru_cache

from rosterd.proxy.config_text.origins import Origins

SHIPPED_PREFIX = "rosterd:"
"""Begins the name of each file that came with this version: the shipped template and its fragments."""

SHIPPED = f"{SHIPPED_PREFIX}shipped"
"""The name under which a template extends the one that came with this version. Public interface."""

MAX_SOURCE = 8 * 1024 * 1024
"""Maximum characters of a template with its included files: the daemon itself parses them for names of files."""

MAX_TEXT = 4 * 1024 * 1024
"""Maximum characters that rendering adds to a template's own: ten thousand servers need less than a million."""

MAX_FRAME = 1024 * 1024
"""The same without members, or with sample members."""

TEXT_PER_SERVICE = 4096
"""Further characters for each service: the limits are meant for endless loops, not for many services."""

_COMMENT = re.compile(r"\{#.*?#\}|^ *#[^{\n]*$", re.DOTALL | re.MULTILINE)
"""A comment of Jinja, or one of HAProxy without a tag."""
_BALANCERS = re.compile(r"\bbalancers?\b")
_INCLUDES = re.compile(r"\{%[-+]?\s*(?:include|import|from|extends)\b")
_INCLUDES_SHIPPED = re.compile(rf'(?m)^\{{% (?:include|from|extends) "({SHIPPED_PREFIX}[a-z-]+)" (?:%\}}|import )')
_JINJA_COMMENT = re.compile(r"(?ms)^\{#.*?#\}")
_TAG = re.compile(r"(?s)\{#.*?(?:#\}|\Z)|(\{\{.*?(?:\}\}|\Z)|\{%.*?(?:%\}|\Z))")
"""A comment of Jinja, or in the group an expression or a statement."""
_OUTLINE = re.compile(rf'\{{% (?:extends "{SHIPPED}"|block \w+|endblock) %\}}')
_SERVICE_BY_NAME = re.compile(r"""\bservices(?:\[["'][^"']*["']\]|\.\w+)""")
_ROUTES = re.compile(r"\b(?:hosts_file|routes|default_service|hosts|paths)\b")
_BINDS = re.compile(r"(?<!tls\.)\bbind\b")
_NODES = re.compile(r"\b(?:node|node_tag|machine)\b")
_CHECKS = re.compile(r"\bcheck\b")
_INTERVALS = re.compile(r"\binterval_s\b")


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
    def size(self) -> int:
        """The characters of its files, without the shipped ones."""
        return len(self.source) + sum(len(part.source) for part in self.parts if not part.is_shipped)

    @property
    def may_ignore_lines(self) -> bool:
        """False if no file extends another one, or if one is the shipped template: an ignored line is then an error."""
        if any(part.name == SHIPPED for part in self.parts):
            return False
        return any("extends" in source for source in (self.source, *(part.source for part in self.parts)))

    @property
    def may_name_balancers(self) -> bool:
        """False if the template does not use the variables for balancers, which then need not be tracked."""
        return any(self.searched(_names_balancers))

    @property
    def has_own_lines(self) -> bool:
        """False if the template extends the shipped one, and fills no block."""
        return bool(_OUTLINE.sub("", _COMMENT.sub("", self.source)).strip())

    @property
    def uses_routes(self) -> bool:
        """True if the settings decide which HTTP service a request reaches, and not the template's own rules."""
        return _has_in_tags(self, _ROUTES)

    @property
    def uses_binds(self) -> bool:
        """True if the settings decide where a TCP service listens."""
        return _has_in_tags(self, _BINDS)

    @property
    def uses_nodes(self) -> bool:
        return _has_in_tags(self, _NODES)

    @property
    def uses_checks(self) -> bool:
        return _has_in_tags(self, _CHECKS)

    @property
    def uses_intervals(self) -> bool:
        return _has_in_tags(self, _INTERVALS)

    @property
    def own_lines(self) -> Template:
        """The template without the shipped fragments."""
        return Template(self.label, self.source, tuple(part for part in self.parts if not part.is_shipped))

    def searched[Found](self, search: Callable[..., Found], *arguments: object) -> Iterator[Found]:
        """Yield `search(source, *arguments)` for each file. No edit changes a shipped one, so it is searched once."""
        yield search(self.source, *arguments)
        for part in self.parts:
            yield (_with_cache(search) if part.is_shipped else search)(part.source, *arguments)

    def origins(self) -> Origins:
        """Return a new index of the lines. Keep it for all searches of one task."""
        return Origins({self.label: self.source} | {part.label: part.source for part in self.parts})


@cache
def _with_cache[Found](search: Callable[..., Found]) -> Callable[..., Found]:
    return cache(search)


def _names_balancers(source: str) -> bool:
    return "balancer" in source and bool(_BALANCERS.search(_COMMENT.sub("", source)))


@lru_cache(maxsize=18)  # six questions about the applied template, the last good one and a candidate
def _has_in_tags(template: Template, words: re.Pattern[str]) -> bool:
    return any(template.searched(_source_has_in_tags, words))


def _source_has_in_tags(source: str, words: re.Pattern[str]) -> bool:
    """Return whether Jinja code has one of these words. HAProxy's lines and the names of services do not count."""
    tags = _TAG.findall(source) if words.search(source) else ()
    return any(words.search(_SERVICE_BY_NAME.sub("", tag)) for tag in tags)


def plain_includes(source: str) -> tuple[str, ...] | None:
    """Return the names that a source includes, if there are only shipped ones; None if it takes a parser to tell."""
    if not _INCLUDES.search(source):
        return ()
    code = _JINJA_COMMENT.sub("", source)
    names = _INCLUDES_SHIPPED.findall(code)
    is_plain = len(names) == len(_INCLUDES.findall(code)) and "{#" not in code and "endraw" not in code
    return tuple(names) if is_plain else None
