"""Commands whose options need no library.

typer (from 0.29 on) has pydantic convert the value of each option, and loading pydantic takes longer than all else that
a query does. Words, paths and flags need no conversion that can fail, and the default of a number needs none at all.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from typer.core import TyperCommand, TyperGroup

KINDS: Final[Mapping[object, Callable[[Any], object]]] = {str: str, Path: Path, bool: bool, list[str]: list}
"""The types of the options that are converted here."""

NUMBERS: Final = frozenset({int, float})
"""The types whose values typer's own converter checks, unless they are the default."""

OPTIONAL_SECONDS: Final = "[SECONDS]"
"""The metavar of an option whose value may be left out; the command then gets `NO_VALUE`."""

NO_VALUE: Final = math.inf


class _Converter:
    """Replaces typer's own converter of one option."""

    def __init__(self, kind: Callable[[Any], object]) -> None:
        self._kind = kind

    def coerce(self, value: object, **_: object) -> object:
        """Return the value as the command gets it; None if the option was not given."""
        return None if value is None else self._kind(value)


class _NumberConverter:
    """Returns the default of an option, and has typer's own converter check a value that was given."""

    def __init__(self, load_converter: Callable[[], Any]) -> None:
        self._load_converter = load_converter

    def coerce(self, value: object, **context: object) -> object:
        """Return the value as the command gets it; a value that was given is still text."""
        return self._load_converter().coerce(value, **context) if isinstance(value, str) else value


def _light(parameters: Iterable[Any]) -> list[Any]:
    """Replace the converters; an earlier typer has none, and does without pydantic."""
    found = list(parameters)
    for parameter in found:
        kind = getattr(getattr(parameter, "type_descriptor", None), "annotation", None)
        converter: _Converter | _NumberConverter
        if "get_runtime_param" in vars(parameter):
            continue  # replaced by an earlier call
        if kind in KINDS:
            converter = _Converter(KINDS[kind])
        elif kind in NUMBERS:
            converter = _NumberConverter(parameter.get_runtime_param)
        else:
            continue
        vars(parameter)["get_runtime_param"] = lambda converter=converter: converter
    return found


class LightCommand(TyperCommand):
    """A command that loads pydantic only for numbers that are given."""

    def get_params(self, ctx: Any) -> list[Any]:  # noqa: ANN401  typer's own classes, which it does not name
        """Return the options and arguments."""
        return _light(super().get_params(ctx))

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401  as above
        """Give `NO_VALUE` to each option with an `OPTIONAL_SECONDS` that no number follows, which typer cannot do."""
        optional = {name for each in self.params if each.metavar == OPTIONAL_SECONDS for name in each.opts}
        words = zip(args, [*args[1:], ""], strict=False)
        args = [f"{word}={NO_VALUE}" if word in optional and not _is_number(then) else word for word, then in words]
        return super().parse_args(ctx, args)


def _is_number(word: str) -> bool:
    try:
        float(word)
    except ValueError:
        return False
    return True


class LightGroup(TyperGroup):
    """A group of such commands."""

    def get_params(self, ctx: Any) -> list[Any]:  # noqa: ANN401  as above
        """Return the options."""
        return _light(super().get_params(ctx))
