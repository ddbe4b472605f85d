"""Settings from environment variables: `ROSTERD_SECTION__KEY`, or `ROSTERD_SECTION` for a whole section as JSON."""

from __future__ import annotations

from collections.abc import Mapping
from json import JSONDecodeError
from typing import Any, get_args, get_origin

from pydantic import BaseModel

from rosterd.errors import SettingsError
from rosterd.paths import ENV_PREFIX
from rosterd.settings.sections import Settings
from rosterd.system.bounded_input import parse_json


def from_variables(variables: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings that variables give, in the form of a parsed settings file.

    Raises:
        SettingsError: with each variable of a list, a table or a section that is not JSON.
    """
    merged: dict[str, Any] = {}
    problems = []
    for variable, text in sorted(variables.items()):  # a section as a whole precedes its keys
        section, _, key = variable.lower().removeprefix(ENV_PREFIX.lower()).partition("__")
        if not variable.upper().startswith(ENV_PREFIX) or section not in Settings.model_fields:
            continue
        try:
            value = parse_json(text) if _is_json(section, key) else text
        except ValueError as error:
            cause = "" if isinstance(error, JSONDecodeError) else f": {error}"
            problems.append(f"{variable}: is not JSON, in which lists, tables and sections are given{cause}")
            continue
        merged = overridden(merged, {section: {key: value} if key else value})
    if problems:
        raise SettingsError(tuple(problems))
    return merged


def overridden(content: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings in which the keys of `overrides` replace those of `content`."""
    merged = dict(content)
    for section, given in overrides.items():
        before = merged.get(section)
        merged[section] = before | given if isinstance(before, dict) and isinstance(given, dict) else given
    return merged


def variable_of(key: str) -> str:
    """Return the name of the variable of `section.key`."""
    return f"{ENV_PREFIX}{key.replace('.', '__').upper()}"


def _is_json(section: str, key: str) -> bool:
    """Return True for a section as a whole, and for a key whose value is a list."""
    model = Settings.model_fields[section].annotation
    if not key or not (isinstance(model, type) and issubclass(model, BaseModel)):
        return True
    return key in model.model_fields and _is_list(model.model_fields[key].annotation)


def _is_list(kind: object) -> bool:
    """Return True for a list, also if it is optional or annotated."""
    return get_origin(kind) is tuple or any(map(_is_list, get_args(kind)))
