"""Loads settings from file and environment, with all mistakes at once."""

from __future__ import annotations

import copy
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from rosterd import compat
from rosterd.errors import SettingsError
from rosterd.paths import ENV_PREFIX, SETTINGS_VARIABLE
from rosterd.settings.admin_settings import AdminSettings
from rosterd.settings.mistakes import Mistakes, nearest_variable
from rosterd.settings.platform_variables import is_of_platform
from rosterd.settings.sections import Settings
from rosterd.settings.variables import from_variables, overridden, variable_of
from rosterd.system.bounded_input import MAX_SETTINGS_BYTES, parse_toml
from rosterd.system.regular_file import read_text


def load(path: Path | None) -> Settings:
    """Read the settings from a file (None: from the defaults) and the environment.

    Raises:
        SettingsError: with every mistake, each named by its key, variable or file.
    """
    problems = list(_unknown_variables())
    given: dict[str, Any] = {}
    has_old_keys = False
    try:
        given = _read_toml(path)
        # Each source is renamed on its own, so that a variable overrides the file whichever name either uses.
        sources = copy.deepcopy(given), from_variables(os.environ)
        for source in sources:
            found, conflicts = compat.rename_settings(source)
            has_old_keys |= bool(found)
            problems += conflicts
        settings = Settings.model_validate(overridden(*sources))
    except SettingsError as error:
        problems = [*error.problems, *problems]
    except ValidationError as error:
        mistakes = Mistakes(path, given, frozenset(os.environ))
        problems += [mistakes.sentence(problem["loc"], problem["msg"]) for problem in error.errors()]
    else:
        if not problems:
            return _with_old_event_names(settings) if has_old_keys else settings
    raise SettingsError(tuple(problems))


def old_names(path: Path | None) -> list[compat.OldName]:
    """Return the old keys in a file and in the environment; none if `load` cannot read them."""
    try:
        in_file, _ = compat.rename_settings(_read_toml(path))
        in_variables, _ = compat.rename_settings(from_variables(os.environ))
    except SettingsError:
        return []
    found = [compat.OldName(old, new, str(path)) for old, new in in_file.items()]
    for old, new in in_variables.items():
        names = (variable_of(old), variable_of(new)) if variable_of(old) in os.environ else (old, new)
        found.append(compat.OldName(*names, "environment"))
    return found


def _with_old_event_names(settings: Settings) -> Settings:
    if settings.log.event_names != "auto":
        return settings
    return settings.model_copy(update={"log": settings.log.model_copy(update={"event_names": "old"})})


def load_admin(path: Path | None) -> AdminSettings:
    """Read the section `admin` alone, whatever the mistakes in others; SettingsError if that section is invalid."""
    try:
        admin = overridden(_read_toml(path), from_variables(os.environ)).get("admin", {})
        return AdminSettings.model_validate(admin)
    except ValidationError as error:
        raise SettingsError((f"admin: {error}",)) from error


def _read_toml(path: Path | None) -> dict[str, Any]:
    """Return the keys of a file. An empty file is a mistake: `cp` leaves one when the disk is full."""
    if path is None:
        return {}
    try:
        text = read_text(path, MAX_SETTINGS_BYTES)
        if not text.strip():
            raise SettingsError((f"{path}: is empty; for a default of every key, write a comment into it",))
        content = parse_toml(text)
    except OSError as error:
        raise SettingsError((f"{path}: cannot be read: {error.strerror}",)) from error
    except UnicodeDecodeError as error:
        raise SettingsError((f"{path}: is not UTF-8 (byte {error.start})",)) from error
    except ValueError as error:  # also for a number that Python refuses
        raise SettingsError((f"{path}: is not TOML: {error}",)) from error
    if problem := compat.version_error(content.pop("version", None)):
        raise SettingsError((f"{path}: {problem}",))
    return content


def _unknown_variables() -> Iterator[str]:
    """Yield a problem for each variable with the prefix but no known section; the library would ignore it silently."""
    for variable in sorted(os.environ):
        if not variable.startswith(ENV_PREFIX) or variable == SETTINGS_VARIABLE or is_of_platform(variable, os.environ):
            continue
        section, nested, _ = variable.removeprefix(ENV_PREFIX).partition("__")
        if section.lower() not in Settings.model_fields:
            hint = "" if nested else "; a key is given as ROSTERD_SECTION__KEY, with two underscores"
            yield f"{variable}: there is no section {section.lower()}{hint}{nearest_variable(variable)}"
