"""Finds the line of a template that has made a line of the rendered configuration. Pure.

The renderer keeps no such record, so the lines are compared. An index makes a search cheap in a file of any size.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from rosterd.proxy.config_text.kept_tables import without_kept_tables

_MADE: Final = re.compile(r"\{%[-+]?\s*(?:if|for)\b.*\{%[-+]?\s*end(?:if|for)\b.*?%\}|\{\{.*?\}\}|\{%.*?%\}|\{#.*?#\}")
"""The parts of a line that the template engine replaces; a condition or loop within one line counts as one part."""

_SERVER_LINE: Final = re.compile(r"\{\{\s*\w+\.line\s*\}\}")

_JOINED: Final = ("{%-", "{{-")
"""The beginnings of a template line that continues the line above it."""

_MIN_LITERAL: Final = 4
"""Literal characters that a template line needs; with fewer it would match too many lines of the text."""

_WORD: Final = re.compile(r"\w+")

_Pattern = tuple[str, ...]
"""The literal parts of a line. Any text can stand between two of them."""


class Origin(NamedTuple):
    file: str
    line: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


class Origins:
    """The lines of a template's files. `sources` has their texts by path, the main file first."""

    def __init__(self, sources: Mapping[str, str]) -> None:
        self.main_file = next(iter(sources), "")
        self._files = {file: _File(source) for file, source in sources.items()}

    def of(self, line: str) -> Origin | None:
        """Return the origin of a line; None if no line can have made it, or if that is not certain."""
        wanted = _plain(line)
        candidates = {file: each.numbers_of(wanted) for file, each in self._files.items()}
        found = [Origin(file, numbers[0]) for file, numbers in candidates.items() if len(numbers) == 1]
        return found[0] if len(found) == 1 else None

    def place_of(self, line: str) -> str:
        """Return file and line for a message; only the main file if the origin is not known."""
        return str(self.of(line) or self.main_file)

    def at(self, lines: Sequence[str], number: int) -> Origin | None:
        """Return the origin of a line by its number. Equal lines are paired in order, if one file has as many."""
        if not 0 < number <= len(lines):
            return None
        if origin := self.of(lines[number - 1]):
            return origin
        wanted = _plain(lines[number - 1])
        candidates = [(file, numbers) for file, each in self._files.items() if (numbers := each.numbers_of(wanted))]
        if len(candidates) != 1:
            return None
        ((file, numbers),) = candidates
        equal = [each for each, line in enumerate(lines, 1) if _plain(line) == wanted]
        is_literal = self._files[file].has_literally(wanted)
        return Origin(file, numbers[equal.index(number)]) if is_literal and len(equal) == len(numbers) else None


class _File:
    def __init__(self, source: str) -> None:
        self._source = source

    def has_literally(self, line: str) -> bool:
        return line in self._by_text

    def numbers_of(self, line: str) -> Sequence[int]:
        """Return the lines with this very text; without any, up to two of those that can become it."""
        if not line:
            return ()
        if self.has_literally(line):
            return self._by_text[line]
        patterns = (each for word in {"", *_WORD.findall(line)} for each in self._by_word.get(word, ()))
        return [number for each in patterns if _matches(each, line) for number in self._by_pattern[each][:2]][:2]

    @cached_property
    def _lines(self) -> list[str]:
        return [_plain(line) for line in self._source.split("\n")]

    @cached_property
    def _by_text(self) -> Mapping[str, list[int]]:
        found = defaultdict[str, list[int]](list)
        for number, line in enumerate(self._lines, 1):
            found[line].append(number)
        return found

    @cached_property
    def _by_pattern(self) -> Mapping[_Pattern, list[int]]:
        found = defaultdict[_Pattern, list[int]](list)
        for number, pattern in _patterns(self._lines):
            found[pattern].append(number)
        return found

    @cached_property
    def _by_word(self) -> Mapping[str, list[_Pattern]]:
        """Each pattern under its rarest word, which a matching line has too; under "" if it has none."""
        words = {pattern: _whole_words(pattern) for pattern in self._by_pattern}
        frequency = Counter(word for each in words.values() for word in each)
        found = defaultdict[str, list[_Pattern]](list)
        for pattern, each in words.items():
            found[min(each, key=frequency.__getitem__, default="")].append(pattern)
        return found


def _plain(line: str) -> str:
    return " ".join(without_kept_tables(line).split())


def _patterns(lines: list[str]) -> Iterator[tuple[int, _Pattern]]:
    """Yield the number of each line with a tag, and the pattern of the texts that it and the next line can become."""
    for number, (line, following) in enumerate(zip(lines, [*lines[1:], ""], strict=True), 1):
        literals = _MADE.split(_SERVER_LINE.sub("server {{}} id {{}}", line))
        if following.startswith(_JOINED):
            literals.append("")
        has_enough = sum(len(part.strip()) for part in literals) >= _MIN_LITERAL
        if len(literals) > 1 and has_enough and not line.startswith(_JOINED):
            yield number, tuple(literals)


def _whole_words(pattern: _Pattern) -> list[str]:
    """Return the words that do not touch a tag, whose output could lengthen them."""
    marker = "__tag__"
    return [word for word in _WORD.findall(marker.join(pattern)) if marker not in word]


def _matches(pattern: _Pattern, line: str) -> bool:
    """Compare without a regular expression, which takes long to compile and can backtrack."""
    first, *middle, last = pattern
    if not line.startswith(first):
        return False
    position = len(first)
    for literal in middle:
        if (position := line.find(literal, position)) < 0:
            return False
        position += len(literal)
    return line.endswith(last, position)
