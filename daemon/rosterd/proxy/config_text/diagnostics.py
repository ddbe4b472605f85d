"""Explains HAProxy's errors about a configuration, and filters its repeated warnings."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from rosterd.escaping import without_hashes
from rosterd.proxy.config_text.state_file import INIT_ADDR

MAX_LINES = 5
"""Lines that an explanation quotes."""

MAX_LINE = 200
"""Characters of a quoted line."""

_MADE = re.compile(r"\{%[-+]?\s*(?:if|for)\b.*\{%[-+]?\s*end(?:if|for)\b.*?%\}|\{\{.*?\}\}|\{%.*?%\}|\{#.*?#\}")
"""The parts of a line that the template engine replaces; a condition or loop within one line counts as one part."""

_SERVER_LINE = re.compile(r"\{\{\s*\w+\.line\s*\}\}")

_JOINED = ("{%-", "{{-")
"""The beginnings of a template line that continues the line above it."""

_MIN_LITERAL = 4
"""Literal characters that a template line needs; with fewer it would match too many lines of the text."""


_UNRESOLVED = "could not resolve address"


def advice_for_names(*, with_resolvers: bool) -> str:
    """Return how to write a server by host name, so that HAProxy accepts the file while the name does not resolve."""
    # With the variable, `haproxy -c` never waits for DNS, and a reload keeps the last address.
    option = f'init-addr "${{{INIT_ADDR}-last,libc,none}}"'
    if not with_resolvers:
        return f"write `{option}` on each such server line"
    section = "add a section `resolvers dns` with the line `parse-resolv-conf`"
    return f"write `{option} resolvers dns` on each such server line, and {section}"


def with_remedies(message: str) -> str:
    """Return HAProxy's reason for refusing a configuration, followed by a remedy if one is known."""
    if _UNRESOLVED not in message:
        return message
    return f"{message}\nto keep the sites up while a name does not resolve, {advice_for_names(with_resolvers=True)}"


def explain(message: str, path: str, text: str, template: str) -> str:
    """Return the message, followed by a quote of each line of `text` that it names as [path:number].

    A quote names the template's line that made it, if there is exactly one.
    """
    numbers = dict.fromkeys(int(found) for found in re.findall(rf"\[{re.escape(path)}:(\d{{1,9}})\]", message))
    lines = text.split("\n")
    quotes = []
    for number in list(numbers)[:MAX_LINES]:
        if 0 < number <= len(lines) and (line := " ".join(lines[number - 1].split())):
            origin = template_line(lines[number - 1], template)
            source = f", from line {origin} of the template" if origin else ""
            quotes.append(f"line {number} is: {line[:MAX_LINE]}{source}")
    return without_hashes("\n".join((message, *quotes)))


def template_line(line: str, template: str) -> int | None:
    """Return the number of the template's line that made this line; None if no line, or more than one, can have."""
    wanted = _plain(line)
    if not wanted:
        return None
    sources = [_plain(source) for source in template.split("\n")]
    same = [number for number, source in enumerate(sources, 1) if source.strip() == wanted]
    if same:
        return same[0] if len(same) == 1 else None
    matching = [number for number, pattern in _patterns(sources) if pattern.fullmatch(wanted)]
    return matching[0] if len(matching) == 1 else None


def _plain(line: str) -> str:
    return " ".join(line.split())


def _patterns(sources: list[str]) -> Iterator[tuple[int, re.Pattern[str]]]:
    """Yield the number of each template line, with a pattern of the texts that it and the next line can become."""
    for number, (source, following) in enumerate(zip(sources, [*sources[1:], ""], strict=True), 1):
        literals = _MADE.split(_SERVER_LINE.sub("server {{}} id {{}}", source.strip()))
        if source.lstrip().startswith(_JOINED) or sum(len(part.strip()) for part in literals) < _MIN_LITERAL:
            continue
        continues = ".*" if following.lstrip().startswith(_JOINED) else ""
        yield number, re.compile(".*".join(map(re.escape, literals)) + continues)


_LINE_NUMBER = re.compile(r"(?<=:)\d+(?=\])|(?<=line )\d+")


class KnownWarnings:
    """HAProxy repeats its warnings at each start. One counts as new the first time, and after an absence.

    A changed line number does not make it new.
    """

    def __init__(self) -> None:
        self._known: frozenset[str] = frozenset()

    def of_check(self, warnings: Sequence[str]) -> tuple[str, ...]:
        """Return the new warnings of a check. A start may give more warnings, so no known warning is forgotten."""
        news = self._new(warnings)
        self._known |= {_key(warning) for warning in warnings}
        return news

    def of_reload(self, warnings: Sequence[str]) -> tuple[str, ...]:
        """Return the new warnings of a check and a start; known warnings that are not among these are forgotten."""
        news = self._new(warnings)
        self._known = frozenset(_key(warning) for warning in warnings)
        return news

    def _new(self, warnings: Sequence[str]) -> tuple[str, ...]:
        return tuple(warning for warning in warnings if _key(warning) not in self._known)


def _key(warning: str) -> str:
    return _LINE_NUMBER.sub("N", warning)
