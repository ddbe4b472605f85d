"""A finding of `rosterd check`, and how the sentences of other packages become findings."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from rosterd.config.review.kinds import Kind


class Finding(NamedTuple):
    """What is wrong, and what to do.

    `place` is a file, perhaps with a line number, or a key or a variable. A rule that reads the rendered configuration
    gives the `line` that it is about instead, from which the review finds the place.

    A finding with a `harm` is an error unless the last good files have the same one. That text leaves out what an edit
    may change while the harm stays.
    """

    kind: Kind
    fact: str
    remedy: str
    line: str = ""
    place: str = ""
    harm: str = ""


def fact_and_remedy(sentence: str) -> tuple[str, str]:
    """Split a sentence of the form `FACT: REMEDY`."""
    fact, _, remedy = sentence.partition(": ")
    return fact, remedy


def of_sentences(kind: Kind, sentences: Iterable[str], usual_remedy: str = "") -> Iterator[Finding]:
    """Yield a finding for each `PLACE: FACT: REMEDY`. The daemon logs the same sentences, so they stay sentences."""
    for sentence in sentences:
        place, _, rest = sentence.partition(": ")
        fact, remedy = fact_and_remedy(rest)
        yield Finding(kind, fact, remedy or usual_remedy, place=place)
