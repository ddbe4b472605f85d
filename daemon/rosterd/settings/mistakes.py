"""The text of errors in the settings: the key, the file or variable that has it, and the nearest key that exists."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final, get_args

from pydantic import BaseModel

from rosterd import compat
from rosterd.paths import ENV_PREFIX
from rosterd.settings.sections import Settings

Location = tuple[int | str, ...]
"""The way to a key, as pydantic names it: `("services", 0, "check", "path")`."""

_SECTION, _LIST = "Input should be a valid dictionary or instance of", "Input should be a valid tuple"
_EXTRA = "Extra inputs are not permitted"
_WORDS: Final = {
    _EXTRA: "there is no such key",
    _LIST: 'it is a list, such as ["a", "b"]',
    "Input should be a valid dictionary": 'it is a table, such as { role = "backend" }',
}
"""Replacements for messages of a library that do not use the terms of a settings file."""


@dataclass(frozen=True, slots=True)
class Mistakes:
    """Describes mistakes by where they are: in the file (None without one), its content, or one of the variables."""

    file: Path | None = None
    content: Mapping[str, Any] = field(default_factory=dict)
    variables: frozenset[str] = frozenset()

    def sentence(self, location: Location, message: str) -> str:
        """Return the sentence for one mistake that pydantic has found; it begins with the key."""
        location = self._as_given(location)
        key = _written(location)
        text = message.removeprefix("Value error, ")
        if text == _EXTRA:
            text = f"{_WORDS[_EXTRA]}{self._nearest(location)}"
        elif text.startswith(_SECTION):
            text = "it is a section of keys"
        elif key == "services" and text == _LIST:
            text = "it is a list of sections: write [[services]], in two brackets"
        else:
            text = _WORDS.get(text, text)
        places = ", ".join(self._places(location))
        return f"{key}{places and f' ({places})'}: {text}" if key else text

    def _as_given(self, location: Location) -> Location:
        """Return the location under the key's old name, if that is where its value came from."""
        for old, new in compat.SETTINGS.items():
            if new == _dotted(location) and not self._is_variable(location):
                section, key = old.split(".")
                given = (section, *location[1:-1], key)
                if self._is_variable(given) or _contains(self.content, given):
                    return given
        return location

    def _places(self, location: Location) -> Iterator[str]:
        """Yield the variables and the file that have a key, or keys of a section; a variable replaces a file's key."""
        name, section = _variable(location), _variable(location[:1])
        yield from sorted(variable for variable in self.variables if f"{variable.upper()}__".startswith(f"{name}__"))
        if self._is_variable(location):
            return
        is_of_file = not any(variable.upper().startswith(section) for variable in self.variables)
        if _contains(self.content, location[:1] if is_of_file else location):
            yield str(self.file)
        elif section in self.variables:
            yield section

    def _is_variable(self, location: Location) -> bool:
        return _variable(location) in map(str.upper, self.variables)

    def _new_variable(self, location: Location, new: str) -> str:
        """Return the variable of a key, if the wrong one came from a variable that names it."""
        is_named = self._is_variable(location) and not any(isinstance(part, int) for part in location)
        return f" ({_variable(tuple(new.split('.')))})" if is_named else ""

    def _nearest(self, location: Location) -> str:
        """Return a question that names the nearest key; empty if none is near."""
        *parents, wrong = location
        names = {name: (*parents, name) for name in _keys_of(parents)}
        elsewhere = [(section, wrong) for section in Settings.model_fields if wrong in _keys_of([section])]
        near = [names[name] for name in get_close_matches(str(wrong), names, n=1)]
        for found in (*elsewhere, *near)[:1]:
            return f"; did you mean {_written(found)}{self._new_variable(location, _dotted(found))}?"
        return ""


def nearest_variable(variable: str) -> str:
    """Return a question that names the variable of a key whose name is nearest; empty if none is near."""
    sections = Settings.model_fields.keys() - {"services"}  # that one is a single variable, with a list as JSON
    known = [_variable((section, key)) for section in sections for key in _keys_of([section])]
    near = get_close_matches(variable.upper(), known, n=1, cutoff=0.8)
    return f"; did you mean {near[0]}?" if near else ""


def _keys_of(parents: Sequence[int | str]) -> tuple[str, ...]:
    """Return the keys of a section, or of a table in one; all sections for no parents."""
    model: type[BaseModel] | None = Settings
    for name in parents:
        if isinstance(name, str) and model is not None:
            found = model.model_fields.get(name)
            model = _model_in(found.annotation) if found else None
    return tuple(model.model_fields) if model else ()


def _model_in(annotation: object) -> type[BaseModel] | None:
    """Return the class of a table, or of the tables in a list; None for a plain value."""
    for each in (annotation, *get_args(annotation)):
        if isinstance(each, type) and issubclass(each, BaseModel):
            return each
    return None


def _contains(content: Any, location: Location) -> bool:  # noqa: ANN401  what a TOML file may contain
    for part in location:
        try:
            content = content[part]
        except (LookupError, TypeError):
            return False
    return True


def _written(location: Location) -> str:
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location).lstrip(".")


def _dotted(location: Location) -> str:
    return ".".join(part for part in location if isinstance(part, str))


def _variable(location: Location) -> str:
    """Return the name of a key's variable; a list is one variable, whose content has no names of their own."""
    names: list[str] = []
    for part in location:
        if isinstance(part, int):
            break
        names.append(part)
    return f"{ENV_PREFIX}{'__'.join(names)}".upper()
