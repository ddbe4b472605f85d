"""Explains HAProxy's errors about a configuration, and filters its repeated warnings."""

import re
from collections.abc import Sequence
from itertools import pairwise

from rosterd.escaping import without_hashes
from rosterd.proxy.config_text.lines import lines_with, may_be_named
from rosterd.proxy.config_text.origins import Origin, Origins
from rosterd.proxy.config_text.state_file import INIT_ADDR

MAX_LINES = 5
"""Lines that an explanation quotes."""

MAX_LINE = 200
"""Characters of a quoted line."""

_UNRESOLVED = "could not resolve address"


_UNKNOWN_NAME = re.compile(
    r"(?:[Pp]roxy|backend|frontend) '(?P<proxy>[^']+)'[^\n]*?: unable to find (?:required |sync |stick-)?"
    r"(?P<keyword>use_backend|default_backend|table|resolvers|peers):? '(?P<name>[^']+)'"
)


def with_places(message: str, path: str, text: str) -> str:
    """Return the message with [path:number] before each error about an unknown name, for which HAProxy has no line."""

    def placed(found: re.Match[str]) -> str:
        keyword = found["keyword"]
        with_keyword = list(lines_with(text, keyword))
        lines = [line for line in with_keyword if (keyword, found["name"]) in pairwise(line.words)]
        own = (line for line in lines if may_be_named(line.section.name, found["proxy"]))
        inherited = [line for line in lines if line.section.keyword == "defaults"]
        pairs = (pair for line in with_keyword for pair in pairwise(line.words))
        has_variable = any(word == keyword and "$" in name for word, name in pairs)
        is_certain = len(inherited) == 1 and not has_variable  # otherwise another line may be the proxy's
        line = next(own, inherited[0] if is_certain else None)
        return f"[{path}:{line.number}] : {found[0]}" if line else found[0]

    return _UNKNOWN_NAME.sub(placed, message, count=MAX_LINES)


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


def explain(message: str, path: str, text: str, origins: Origins) -> str:
    """Return the message, followed by a quote of each line of `text` that it names as [path:number].

    A quote names the template's line that made it, if that is certain. The first such line comes before the message.
    """
    message = with_places(message, path, text)
    numbers = dict.fromkeys(int(found) for found in re.findall(rf"\[{re.escape(path)}:(\d{{1,9}})\]", message))
    lines = text.split("\n")
    headlines = []
    quotes = []
    for number in list(numbers)[:MAX_LINES]:
        if 0 < number <= len(lines) and (line := " ".join(lines[number - 1].split())):
            if origin := origins.at(lines, number):
                headlines.append(f"{origin}: HAProxy refuses this line")
            quotes.append(f"line {number} is: {line[:MAX_LINE]}{_in_words(origin, origins)}")
    return without_hashes("\n".join((*headlines[:1], message, *quotes)))


def _in_words(origin: Origin | None, origins: Origins) -> str:
    if origin is None:
        return ""
    return f", from line {origin.line} of {'the template' if origin.file == origins.main_file else origin.file}"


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
