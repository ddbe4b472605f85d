"""The lines of a HAProxy configuration as HAProxy splits them: words, section, condition.

Pure, and the only module that splits a text into lines and words. Rules:

- Only a newline ends a line. `#` begins a comment if it is neither quoted nor escaped.
- "…" and '…' quote, and a backslash escapes the next character. `written` has the words with quotes and escapes,
  `words` has them as HAProxy reads them. Environment variables are not expanded in either.
- HAProxy may skip the lines between `.if` and `.endif`.

Sources: HAProxy's configuration manual, "Quoting and escaping", "Conditional blocks" and "Proxies".
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple

_PROXIES = frozenset({"defaults", "frontend", "backend", "listen"})
_OTHERS = frozenset({"global", "peers", "resolvers", "userlist", "mailers", "program", "http-errors", "ring", "cache"})
_NEWER = frozenset({"log-forward", "log-profile", "fcgi-app", "crt-store", "traces", "acme", "healthcheck"})
SECTIONS = _PROXIES | _OTHERS | _NEWER
"""The words that begin a section."""

_QUOTING = re.compile(r"[\"'\\]")
_WORD = re.compile(r"""(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'\\#])+|#.*|["'\\]""")
"""A word with its quoted and escaped parts; a comment; or a quote that is not closed."""
_QUOTED = re.compile(r"""\\(.)|"((?:\\.|[^"\\])*)"|'([^']*)'""")
_ESCAPED = re.compile(r"\\(.)")

_NESTING = {".if": 1, ".endif": -1}

_OUTLINE = re.compile(rf"""\n(?=([^\S\n]*+(?:{"|".join(sorted(SECTIONS))}|\.|[a-z-]*+["'\\]).*))""")
"""The start of each line that may begin a section or a condition."""

_VARIABLE = re.compile(r"\$(?:\{[^}]*\}|\w+)")

_NUMBERS = re.compile(r"(?:(\d{1,6})-)?(\d{1,6})")


class ConfigSection(NamedTuple):
    """A section, as its first line names it: `backend NAME from BASE`. All fields are empty before the first one."""

    keyword: str = ""
    name: str = ""
    base: str = ""
    """The name of the `defaults` section after `from`; empty if the line has none."""
    heading: str = ""
    """The first line as written, with single blanks."""

    @property
    def has_servers(self) -> bool:
        """True if the `server` lines of this section are servers of a proxy."""
        return self.keyword in ("backend", "listen")


class ConfigLine(NamedTuple):
    """A line with at least one word. The first line of a section belongs to that section."""

    number: int
    """The first line of a text is number 1."""
    text: str
    """The whole line, with its comment."""
    written: Sequence[str]
    """The words with their quotes and escapes."""
    words: Sequence[str]
    """The words as HAProxy reads them."""
    section: ConfigSection
    is_conditional: bool

    @property
    def begins_section(self) -> bool:
        return self.words[0] in SECTIONS


class SectionText(NamedTuple):
    """A section as it is written. It can be parsed, and the result cached, without the rest of the configuration."""

    head: ConfigSection
    text: str
    depth: int
    """The number of `.if` lines that are open above it."""

    def lines(self, first: int = 1) -> Iterator[ConfigLine]:
        """Yield the lines without blank lines and comments; the heading gets the number `first`."""
        depth = self.depth
        for number, line in enumerate(self.text.split("\n"), first):
            written, words = split_words(line)
            if written:
                depth += _NESTING.get(words[0], 0)
                yield ConfigLine(number, line, written, words, self.head, depth > 0)


@lru_cache(maxsize=3)  # an edit asks many times about the running text, the new one, and its sample
def section_texts(text: str) -> Sequence[tuple[int, SectionText]]:
    """Return the text before the first section and then each section, with the number of its first line."""
    return tuple(_section_texts(text))


def _section_texts(text: str) -> Iterator[tuple[int, SectionText]]:
    head = ConfigSection()
    begin = 0
    number = 1
    depth_above = 0
    depth = 0
    for found in _OUTLINE.finditer(f"\n{text}"):
        written, words = split_words(found[1])
        depth += _NESTING.get(words[0], 0)
        if words[0] in SECTIONS:
            section = SectionText(head, text[begin : found.start()], depth_above)
            yield number, section
            number += section.text.count("\n")
            head = _section(written, words)
            begin = found.start()
            depth_above = depth
    yield number, SectionText(head, text[begin:], depth_above)


def config_lines(text: str) -> Iterator[ConfigLine]:
    """Yield the lines of a configuration, without blank lines and comments."""
    for number, section in section_texts(text):
        yield from section.lines(number)


def lines_with(text: str, word: str) -> Iterator[ConfigLine]:
    """Yield the lines that have this word. Sections without it, which may have thousands of lines, are not split."""
    for number, section in section_texts(text) if word in text else ():
        if word in section.text:
            yield from (line for line in section.lines(number) if word in line.words)


def section_of(heading: str) -> ConfigSection:
    """Return the section that begins with this line."""
    written, words = split_words(heading)
    return _section(written, words) if words else ConfigSection()


def may_be_named(written: str, name: str) -> bool:
    """Return whether HAProxy may give this name to a section that the text calls `written`.

    Only HAProxy knows the value of an environment variable, so one stands for any text. No name has a `$` otherwise.
    """
    if "$" not in written:
        return written == name
    return bool(re.fullmatch(".*".join(map(re.escape, _VARIABLE.split(written))), name))


def without_sections(names: Iterable[str], sections: frozenset[str]) -> frozenset[str]:
    """Return those of HAProxy's backends that none of the `sections` of a text may be."""
    rest = frozenset(names) - sections
    with_variables = [each for each in sections if "$" in each] if rest else ()
    return frozenset(name for name in rest if not any(may_be_named(each, name) for each in with_variables))


def server_names(words: Sequence[str]) -> Sequence[str]:
    """Return the names of the servers that a `server` or `server-template` line defines; none for any other line."""
    match words:
        case ["server", name, _, *_]:
            return (name,)
        case ["server-template", prefix, numbers, _, *_]:
            return [f"{prefix}{number}" for number in template_numbers(numbers)]
        case _:
            return ()


def template_numbers(text: str) -> range:
    """Return the numbers of a `server-template`: 1 to N for `N`, LOW to HIGH for `LOW-HIGH`, ends included."""
    found = _NUMBERS.fullmatch(text)
    return range(int(found[1] or 1), int(found[2]) + 1) if found else range(0)


@lru_cache(maxsize=1000)  # the sections of services have most lines in common
def split_words(line: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the words as they are written and as HAProxy reads them."""
    if not _QUOTING.search(line):
        written = tuple(line.partition("#")[0].split())
        return written, written
    found = _WORD.findall(line)
    comment = next((number for number, word in enumerate(found) if word.startswith("#")), len(found))
    written = tuple(found[:comment])
    words = tuple(map(unquoted, written))
    return written, words


def unquoted(word: str) -> str:
    return _QUOTED.sub(_inside_quotes, word)


def _inside_quotes(found: re.Match[str]) -> str:
    escaped, double, single = found.groups()
    if double is not None:
        return _ESCAPED.sub(r"\1", double)
    return escaped if escaped is not None else single


def _section(written: Sequence[str], words: Sequence[str]) -> ConfigSection:
    rest = words[1:]
    base = rest[-1] if len(rest) > 1 and rest[-2] == "from" else ""
    name = "" if not rest or rest[0] == "from" else rest[0]
    return ConfigSection(words[0], name, base, " ".join(written))
