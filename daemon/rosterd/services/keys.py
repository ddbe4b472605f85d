"""Marks on the keys of a service, from which the rest of the daemon learns what to do with each.

A key without a mark is private, hidden from templates, and allowed in a `[[declared]]` block. So a key that only
changes the configuration is its declaration in `spec`, marked `HONOURED`, and the lines of one template fragment.
With a mark such as `TAG`, a member can set it for its own site.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cache
from typing import Final

from pydantic import BaseModel

from rosterd_node.shared.tags import quoted, switch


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


@dataclass(frozen=True, slots=True)
class InTag:
    """A tag of this name sets the key of a declared service. `read` turns its text into a value as TOML has it.

    Only a key that restricts or tunes the member's own site may have this mark. One that `is_final` keeps the value
    that a block gives it.
    """

    read: Callable[[str], object] = str
    is_final: bool = False


def listed(text: str) -> list[str]:
    return [item for part in text.split(",") if (item := part.strip())]


def _switch(text: str) -> bool:
    if (is_on := switch(text)) is None:
        raise ValueError(f"{quoted(text)} is not a switch: write true or false")
    return is_on


def _seconds(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise ValueError(f"{quoted(text)} is not a number of seconds: write one such as 300") from None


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
TAG: Final = InTag()
TAG_LIST: Final = InTag(listed)
TAG_SECONDS: Final = InTag(_seconds)
TAG_SWITCH: Final = InTag(_switch)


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


@cache
def tag_keys(model: type[BaseModel]) -> dict[str, InTag]:
    """Return the keys that tags can set. One within a table is `TABLE.KEY`."""
    found: dict[str, InTag] = {}
    for key, field in model.model_fields.items():
        found.update((key, each) for each in field.metadata if isinstance(each, InTag))
        if isinstance(field.default, BaseModel):
            found |= {f"{key}.{inner}": mark for inner, mark in tag_keys(type(field.default)).items()}
    return found


def word_of(model: type[BaseModel], tag: str) -> str:
    """Return the word that occurs in a template which uses the key of a tag; empty if it needs none."""
    table, _, key = tag.rpartition(".")
    if table:
        model = type(model.model_fields[table].default)
    mark = template_keys(model).get(key)
    if mark is None:
        return ""
    return mark.word or f"{table or 'service'}.{key}"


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
