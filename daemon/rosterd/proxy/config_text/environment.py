"""The environment variables of a configuration: their values in a HAProxy process, and their expansion. Pure.

Source: HAProxy's configuration manual, "Environment variables", "Conditional blocks" and "setenv".
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from rosterd.proxy.config_text.lines import lines_with, section_texts

Environment: TypeAlias = Mapping[str, str | None]
"""The variables that are set. A value is None if only HAProxy can tell it."""

SHOW_ENV = "show env"

_VARIABLE = re.compile(r"\$(?:(?P<bare>[A-Za-z_]\w*)|\{(?P<braced>[A-Za-z_]\w*)(?:\[\*\])?(?:-(?P<default>[^}]*))?\})")
_AS_WORDS = "[*]"
_DEFINED = re.compile(r"defined\((\w+)\)")
_DIRECTIVES = frozenset({"setenv", "presetenv", "unsetenv", "resetenv"})


def depends_on_environment(text: str) -> bool:
    return bool(_VARIABLE.search(text) or _DEFINED.search(text))


def parse_environment(response: str) -> Environment:
    """Parse a worker's response to `show env`."""
    parts = (line.partition("=") for line in response.split("\n"))
    return {name: value for name, equals, value in parts if equals}


def variables_in(text: str) -> frozenset[str]:
    return frozenset(found["bare"] or found["braced"] for found in _VARIABLE.finditer(text))


def expanded(word: str, environment: Environment) -> str:
    """Return a word with the values of its variables. A variable of unknown value stays as it is written."""

    def value_of(found: re.Match[str]) -> str:
        value = environment.get(found["bare"] or found["braced"], found["default"] or "")
        return found[0] if value is None else value

    return _VARIABLE.sub(value_of, word)


def expanded_words(words: Iterable[str], environment: Environment) -> Iterator[str]:
    """Yield the words of a line with the values of their variables, of which `${NAME[*]}` may have several."""
    for word in words:
        if _AS_WORDS in word:
            yield from expanded(word, environment).split()
        else:
            yield expanded(word, environment)


def conditions_in(text: str, environment: Environment) -> Counter[str]:
    """Return the conditions of a text with the values of their variables, so that equal ones have equal results."""
    found = Counter[str]()
    for line in (*lines_with(text, ".if"), *lines_with(text, ".elif")):
        condition = expanded(" ".join(line.words), environment)
        defined = [name for name in _DEFINED.findall(condition) if name in environment]
        found[f"{condition} {defined}"] += 1
    return found


class _Directive(NamedTuple):
    """A line that changes the environment. It is certain unless it stands under `.if`, or below any servers."""

    words: Sequence[str]
    is_certain: bool

    def changed_names(self, environment: Environment) -> Sequence[str]:
        keyword, *arguments = self.words
        if keyword == "resetenv":
            return [name for name in environment if name not in arguments]
        return arguments if keyword == "unsetenv" else arguments[:1]


def at_start(text: str, given: Environment) -> Environment:
    """Return the variables of a HAProxy that starts from `text`, and is `given` these."""
    environment = dict(given)
    for directive in _directives(text):
        names = directive.changed_names(environment)
        match directive.words:
            case _ if not directive.is_certain:
                environment |= dict.fromkeys(names)
            case ["setenv", name, value]:
                environment[name] = expanded(value, environment)
            case ["presetenv", name, value]:
                environment.setdefault(name, expanded(value, environment))
            case _:
                for name in names:
                    environment.pop(name, None)
    return environment


def after_reload(running_text: str, running: Environment, text: str) -> Environment:
    """Return the variables after a reload to `text`, from those of the `running` worker.

    The value of a variable whose line is gone is unknown: some versions of HAProxy keep it, and others do not.
    """
    before = _directives(running_text)
    after = _directives(text)
    if before == after and conditions_in(running_text, running) <= conditions_in(text, running):
        return running
    unknown = [name for each in before if each not in after for name in each.changed_names(running)]
    return at_start(text, {**running, **dict.fromkeys(unknown)})


def _directives(text: str) -> list[_Directive]:
    found: list[_Directive] = []
    if "setenv" not in text:
        return found
    is_below_servers = False
    for _, section in section_texts(text):
        is_below_servers |= section.head.has_servers
        if section.head.keyword == "global":
            lines = (line for line in section.lines() if line.words[0] in _DIRECTIVES)
            found += (_Directive(line.words, not (line.is_conditional or is_below_servers)) for line in lines)
    return found
