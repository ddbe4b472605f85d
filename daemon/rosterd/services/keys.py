"""Marks on the keys of a service, from which the rest of the daemon learns what to do with each.

A key without a mark is private, hidden from templates, and allowed in a `[[declared]]` block. So a key that only
changes the configuration is its declaration in `spec`, marked `HONOURED`, and the lines of one template fragment.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cache
from typing import Final

from pydantic import BaseModel


class Duty(Enum):
    """What a template owes to a key that is set. The values are the words of the reference page."""

    MAY = "may use"
    SHOULD = "should use"
    """A template that does not is warned of."""
    MUST = "must use"
    """A template that does not is rejected."""


@dataclass(frozen=True, slots=True)
class InTemplate:
    """Templates can read the key. `word` occurs in one that uses it; the default is `service.KEY`."""

    duty: Duty
    word: str = ""


class Mark(Enum):
    PUBLIC = "a number or a choice that decides which members serve: an anonymous recording keeps it"
    SINGULAR = "belongs to one service, so that declared services cannot inherit it"
    RULE = "has lines in the frontend, which the services with the same values of all such keys share"


READABLE: Final = InTemplate(Duty.MAY)
HONOURED: Final = InTemplate(Duty.SHOULD)
REQUIRED: Final = InTemplate(Duty.MUST)
PUBLIC: Final = Mark.PUBLIC
SINGULAR: Final = Mark.SINGULAR
RULE: Final = Mark.RULE


def honoured(word: str) -> InTemplate:
    return InTemplate(Duty.SHOULD, word)


@cache
def marked(model: type[BaseModel], mark: Mark) -> frozenset[str]:
    return frozenset(key for key, field in model.model_fields.items() if any(each is mark for each in field.metadata))


@cache
def template_keys(model: type[BaseModel]) -> dict[str, InTemplate]:
    """Return the keys that templates can read."""
    marks = ((key, each) for key, field in model.model_fields.items() for each in field.metadata)
    return {key: mark for key, mark in marks if isinstance(mark, InTemplate)}


def duties(section: BaseModel, table: str = "") -> Iterator[tuple[str, InTemplate]]:
    """Yield the keys that differ from their defaults, and that only a template can put into effect."""
    for key, mark in template_keys(type(section)).items():
        value = getattr(section, key)
        if value == type(section).model_fields[key].default:
            continue
        if mark.duty is not Duty.MAY:
            yield f"{table or 'services'}.{key}", InTemplate(mark.duty, mark.word or f"{table or 'service'}.{key}")
        if isinstance(value, BaseModel):
            yield from duties(value, key)
