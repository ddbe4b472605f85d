"""Finds the findings that say the same of several sections. Pure."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.escaping import first_few

MAX_NAMED: Final = 5

_NAME: Final = r"[\w.:-]*[\w]"
_SECTION: Final = re.compile(
    rf"\b(?:backend|frontend|listen|proxy) '(?P<quoted>{_NAME})'|\b(?:backend|frontend|listen) (?P<name>{_NAME})"
)
"""As HAProxy names a section, and as rosterd does."""

_SAMPLE: Final = re.compile(rf"(?:(?:backend|proxy) )?(?P<quote>'?)declared:{_NAME}(?P=quote)")
_LINE_NUMBER: Final = re.compile(r":\d+\]")

_LISTING_SERVERS: Final = frozenset({Kind.UNEQUAL_WEIGHTS, Kind.SERVER_HOST_NAME})
"""Their facts differ by the names of servers, on which the remedy does not depend."""


def without_samples(findings: Sequence[Finding]) -> Iterator[Finding]:
    """Leave out the backends that only stand for declared services. What only they show is said once."""
    told = {_gist(each) for each in findings if not _SAMPLE.search(each.fact)}
    for finding in findings:
        if not _SAMPLE.search(finding.fact):
            yield finding
        elif (gist := _gist(finding)) not in told:
            told.add(gist)
            yield finding._replace(fact=_as_declared(finding.fact), remedy=_as_declared(finding.remedy))


def _as_declared(text: str) -> str:
    worded = _SAMPLE.sub("a declared service", text)
    return re.sub(r"(a declared service)(?:, a declared service)+", r"\1", worded)


def once_each(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield the first of the findings that repeat, with the number and the names of their sections."""
    groups: dict[object, list[Finding]] = {}
    for position, finding in enumerate(findings):
        key = (_gist(finding), bool(finding.harm)) if _section_of(finding) else position
        groups.setdefault(key, []).append(finding)
    for group in groups.values():
        sections = list(dict.fromkeys(map(_section_of, group)))
        if sections[1:]:
            count = f"{len(sections)} sections have this: {first_few(sections, MAX_NAMED)}"
            yield group[0]._replace(fact=f"{group[0].fact} ({count})")
        else:
            yield from group


def _section_of(finding: Finding) -> str:
    found = _SECTION.search(finding.fact)
    return (found["quoted"] or found["name"]) if found else ""


def _gist(finding: Finding) -> tuple[Kind, str, str]:
    """Return what a finding says, without its section."""
    fact = "" if finding.kind in _LISTING_SERVERS else _LINE_NUMBER.sub("]", _SECTION.sub("", finding.fact))
    return finding.kind, fact, _SECTION.sub("", finding.remedy)
