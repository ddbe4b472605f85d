"""Finds the keys of the user's settings that have no effect, because a variable gives them another value."""

import os
import sys
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, reduce
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from rosterd import compat
from rosterd.errors import SettingsError
from rosterd.paths import ETC, LOCAL_SETTINGS
from rosterd.settings.load import overridden, read_sources, variable_of
from rosterd.settings.schema import Settings
from rosterd_node.shared.setups import Setup, in_use

_SHIPPED_OVERRIDES = frozenset(ETC / name for name in ("compose.toml", "docker-host.toml", "ipv6.toml"))

_SHIPPED_FOLDERS = (
    Path(__file__).parents[3] / "haproxy",
    Path(sys.prefix, "share/rosterd"),
    Path("/usr/share/rosterd/etc"),
)
"""Where the original of the settings file is: in a checkout or the image, in the wheel, and in the Debian package."""

_SEEDS = "serf.seeds"


@dataclass(frozen=True, slots=True)
class OverriddenKey:
    """A key of a file, and the variable that wins over it. The value may be a secret, and is never shown."""

    file: Path
    key: str
    variable: str
    remedy: str
    value: object = field(repr=False)

    def __str__(self) -> str:
        cause = f"the variable {self.variable} overrides it with another value"
        return f"{self.file}: {self.key} has no effect, since {cause}: {self.remedy}"


def overridden_keys(settings_file: Path | None) -> list[OverriddenKey]:
    """Return the user's keys that a variable overrides with another value; none if the settings are not valid."""
    try:
        files, variables = read_sources(settings_file)
        return list(_overridden_keys(settings_file, files, variables))
    except SettingsError, ValidationError:
        return []


def _overridden_keys(
    settings_file: Path | None, files: Mapping[Path, Mapping[str, Any]], variables: Mapping[str, Any]
) -> Iterator[OverriddenKey]:
    of_files = reduce(overridden, files.values(), dict[str, Any]())
    for section, key, value in _differences(of_files, variables):
        file = next(path for path in reversed([*files]) if _has(files[path], section, key))
        is_as_shipped = file == settings_file and _is_as_shipped(section, key, value)
        if is_as_shipped or file in _SHIPPED_OVERRIDES:
            continue
        restored = {**variables, section: {**variables[section], key: value} if key else value}
        if not _means_the_same(overridden(of_files, variables), overridden(of_files, restored)):
            name = f"{section}.{key}" if key else section
            variable = _variable_for(name)
            yield OverriddenKey(file, name, variable, _remedy(file, name, variable), value)


def _differences(of_files: Mapping[str, Any], variables: Mapping[str, Any]) -> Iterator[tuple[str, str, object]]:
    """Yield section, key and the files' value where a variable has another text. A whole list has no key."""
    for section, given in variables.items():
        written = of_files.get(section)
        if section == "declared" and isinstance(written, list) and isinstance(given, dict):
            blocks = (each for each in written if isinstance(each, dict))
            written = next((each for each in blocks if each.get("hosts") == given.get("hosts")), None)
        if isinstance(written, dict) and isinstance(given, dict):
            yield from ((section, key, value) for key, value in written.items() if given.get(key, value) != value)
        elif written not in (None, given):
            yield section, "", written


def _has(content: Mapping[str, Any], section: str, key: str) -> bool:
    written = content.get(section)
    return key in written if key and isinstance(written, dict) else written is not None


def _is_as_shipped(section: str, key: str, value: object) -> bool:
    """Return whether the shipped settings have this value, which is then no choice of the user's."""
    shipped = _shipped_settings().get(section, {})
    return bool(value == (shipped.get(key) if key else shipped))


@cache
def _shipped_settings() -> Mapping[str, Any]:
    for folder in _SHIPPED_FOLDERS:
        with suppress(OSError, ValueError):
            return tomllib.loads((folder / "rosterd.toml").read_text(encoding="utf-8"))
    return {}


def _means_the_same(applied: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Compare validated settings, since a variable has the text `true` where a file has a boolean."""
    settings = Settings.model_validate(applied)
    try:
        return Settings.model_validate(other).model_dump() == settings.model_dump()
    except ValidationError:
        return False


def _variable_for(key: str) -> str:
    """Return the variable that gives this key: by its name, by an old name, or else that of its whole section."""
    names = (key, *(old for old, new in compat.SETTINGS.items() if new == key))
    present = {variable.upper(): variable for variable in os.environ}
    found = (present[variable] for variable in map(variable_of, names) if variable in present)
    return next(found, variable_of(key.partition(".")[0]))


def _remedy(file: Path, key: str, variable: str) -> str:
    if file != LOCAL_SETTINGS:  # only containers have that file
        return "change or unset the variable, or remove the key"
    if in_use() in (Setup.SCRIPTS, Setup.ROSTERCTL):
        return "remove the key, since a Docker host sets it itself"
    if key == _SEEDS and os.environ.get(variable) == (os.environ.get("SERF_JOIN") or "[]"):
        # Both variables have one source, as in examples/own-config.
        return "remove the key, and list the seeds as `SEEDS` in .env, from which the example sets that variable"
    return f"remove the key, and set {variable} under `environment` in compose.yaml"
