"""The rules of a configuration, each with the ACLs that it names. Pure.

- Any line of a section but its heading and its ACLs counts as a rule.
- A rule names an ACL in its condition, or by the fetch `acl()`. So may that ACL in turn.
- An ACL belongs to its section, or to the `defaults` from which that section inherits. Each line with its name is a
  part of it.

Source: HAProxy's configuration manual, "Using ACLs to form conditions".
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import dropwhile
from typing import Final, NamedTuple, TypeAlias

from rosterd.proxy.config_text.inheritance import with_inherited
from rosterd.proxy.config_text.lines import ConfigLine, SectionText

_ACL_FETCH: Final = re.compile(r"\bacl\(([^()]*)\)")

_Lines: TypeAlias = tuple[ConfigLine, ...]


class Rule(NamedTuple):
    line: ConfigLine
    acls: _Lines

    @property
    def wording(self) -> str:
        """The rule and its ACLs, each on a line, without quotes, comments or further blanks."""
        acls = sorted(" ".join(each.words) for each in self.acls)
        return "\n".join((" ".join(self.line.words), *acls))


def rules_with(text: str, pattern: re.Pattern[str]) -> Iterator[Rule]:
    """Yield the rules in whose `wording` the pattern is found. It must not span words.

    Sections without it, which may have thousands of lines, are not split.
    """
    nothing: _Lines = ()
    for number, section, inherited in with_inherited(text, nothing, _with_acls_of) if pattern.search(text) else ():
        if pattern.search(section.text) or any(pattern.search(each.text) for each in inherited):
            yield from (rule for rule in _rules_of(section, number, inherited) if pattern.search(rule.wording))


def is_any_edited(before: Iterable[Rule], after: Iterable[Rule]) -> bool:
    """Return whether a rule of `before`, or an ACL that it names, is changed or gone. Moving it is no edit."""
    return bool(Counter(rule.wording for rule in before) - Counter(rule.wording for rule in after))


def _with_acls_of(inherited: _Lines, section: SectionText, number: int) -> _Lines:
    return (*inherited, *filter(_is_acl, section.lines(number)))


def _is_acl(line: ConfigLine) -> bool:
    return line.words[0] == "acl" and len(line.words) > 1


def _rules_of(section: SectionText, number: int, inherited: _Lines) -> Iterator[Rule]:
    acls: dict[str, list[ConfigLine]] = {}
    for line in _with_acls_of(inherited, section, number):
        acls.setdefault(line.words[1], []).append(line)
    for line in section.lines(number):
        if not (line.begins_section or _is_acl(line)):
            yield Rule(line, _acls_named_by(line, acls))


def _acls_named_by(rule: ConfigLine, acls: dict[str, list[ConfigLine]]) -> _Lines:
    named: dict[str, Sequence[ConfigLine]] = {}
    names = [*_names_in_condition(rule), *_names_in_fetches(rule)]
    while names:
        name = names.pop()
        if name in acls and name not in named:
            named[name] = acls[name]
            names.extend(each for line in acls[name] for each in _names_in_fetches(line))
    return tuple(line for lines in named.values() for line in lines)


def _names_in_condition(rule: ConfigLine) -> Iterator[str]:
    condition = list(dropwhile(lambda word: word not in ("if", "unless"), rule.words))[1:]
    is_inline = False
    for word in (each.lstrip("!") for each in condition):
        if word in ("{", "}"):
            is_inline = word == "{"
        elif not is_inline:
            yield word


def _names_in_fetches(line: ConfigLine) -> Iterator[str]:
    for names in _ACL_FETCH.findall(" ".join(line.words)):
        yield from (name.lstrip("!") for name in names.split(","))
