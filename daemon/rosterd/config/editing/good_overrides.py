"""The last good override files in the state directory, so that a rejected edit of one is no outage after a restart."""

import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import structlog

from rosterd.config.editing.held_edit import held_edit_file
from rosterd.errors import SettingsError
from rosterd.paths import override_files
from rosterd.settings import Settings, keep_what_needs_restart, load
from rosterd.settings.overrides import Overrides
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

GOOD_OVERRIDES = "last-good.overrides.json"


class GoodOverrides:
    """The overrides of the last settings that HAProxy was proven to run."""

    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self._file = _stored_in(state_dir)
        self._writer = writers.add(self._file.path, self._write, self._log_failure)

    async def keep(self, overrides: Overrides) -> None:
        """Store proven overrides."""
        if override_files(os.environ):
            await self._writer.save(overrides.tables)  # the writer compares its values, and all `Overrides` are equal

    def _write(self, tables: Mapping[Path, Mapping[str, Any]]) -> None:
        self._file.write({"files": {str(path): table for path, table in tables.items()}})

    def _log_failure(self, error: Exception) -> None:
        log.warning("settings.backup_failed", file=str(self._file.path), error=str(error))


def _stored_in(state_dir: Path) -> StoredJson[Overrides]:
    return StoredJson(state_dir / GOOD_OVERRIDES, _overrides_in)


def _overrides_in(stored: Any) -> Overrides:  # noqa: ANN401  any JSON value
    return Overrides({Path(name): dict(table.items()) for name, table in stored["files"].items()})


@dataclass(frozen=True, slots=True)
class FirstSettings:
    """The settings to start with, and those to return to if HAProxy refuses them."""

    newest: Settings
    last_good: Settings


def first_settings(settings_file: Path | None) -> FirstSettings:
    """Read the settings, with the last good overrides if the present ones are invalid. Raises `SettingsError`.

    The daemon's first reading of the files reports what is wrong with them.
    """
    try:
        return read_within(partial(_first_settings, settings_file))
    except FilesHang as error:
        raise SettingsError((f"{settings_file}: {error}",)) from error


def _first_settings(settings_file: Path | None) -> FirstSettings:
    try:
        newest = load(settings_file)
    except SettingsError as error:
        newest = _with_good_overrides(settings_file, error)
    good = _last_good(settings_file, newest)
    return FirstSettings(newest, keep_what_needs_restart(newest, good) if good else newest)


def _with_good_overrides(settings_file: Path | None, error: SettingsError) -> Settings:
    with contextlib.suppress(SettingsError):
        if kept := _good_overrides(load(settings_file, Overrides()).proxy.state_dir):
            return load(settings_file, kept)
    raise error


def _good_overrides(state_dir: Path) -> Overrides | None:
    with contextlib.suppress(OSError, ValueError):  # `keep` reports a copy that cannot be read
        return _stored_in(state_dir).read() if override_files(os.environ) else None
    return None


def _last_good(settings_file: Path | None, newest: Settings) -> Settings | None:
    """Return the settings with the last good overrides, and with the last good main file while an edit is held.

    Any other edit of the main file applies at a restart, since HAProxy may be unable to start without it.
    """
    state_dir = newest.proxy.state_dir
    kept = _good_overrides(state_dir)
    with contextlib.suppress(OSError, ValueError):
        if (held := held_edit_file(state_dir).read()) and held.good_settings is not None:
            kept = replace(kept or newest.overrides, main=held.good_settings)
    with contextlib.suppress(SettingsError):
        return None if kept is None else load(settings_file, kept)
    return None
