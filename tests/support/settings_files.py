"""Settings files of a test, and the problems that are found in them."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import get_args

import pytest
from pydantic import BaseModel

from rosterd.errors import SettingsError
from rosterd.settings import (
    Settings,
    load,
)

Write = Callable[[str], Path]
Set = Callable[[str, str], None]


def messages_of(path: Path | None) -> list[str]:
    """Return the problems of the settings, as an operator reads them."""
    with pytest.raises(SettingsError) as caught:
        load(path)
    assert str(caught.value) == "\n".join(caught.value.problems)
    return list(caught.value.problems)


def problems_of(path: Path | None) -> list[str]:
    """Return the problems of the settings, without the path of the settings file behind each key."""
    return [problem.replace(f" ({path}):", ":", 1) for problem in messages_of(path)]


def all_keys(section: type[BaseModel] = Settings) -> Iterator[tuple[tuple[str, ...], set[type]]]:
    """Yield the path of each key of the schema, with the types in its annotation; a table precedes its keys."""
    for name, field in section.model_fields.items():
        types = set(_types_in(field.annotation))
        yield (name,), types
        for table in (each for each in types if issubclass(each, BaseModel)):
            yield from (((name, *path), inner) for path, inner in all_keys(table))


def _types_in(annotation: object) -> Iterator[type]:
    if isinstance(annotation, type):
        yield annotation
    for inner in get_args(annotation):
        yield from _types_in(inner)
