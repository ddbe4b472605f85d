"""The last good override files in the state directory, so that a rejected edit of one is no outage after a restart."""

from __future__ import annotations

import asyncio
import contextlib
import os
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import structlog

from rosterd.errors import SettingsError
from rosterd.paths import override_files
from rosterd.settings import Settings, keep_what_needs_restart, load
from rosterd.settings.overrides import Overrides
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

GOOD_OVERRIDES = "last-good.overrides.json"


class GoodOverrides:
    """The overrides of the last settings that HAProxy was proven to run."""

    def __init__(self, state_dir: Path) -> None:
        self._file = StoredJson(state_dir / GOOD_OVERRIDES, _overrides_in)
        self._kept: Overrides | None = None
        self._error = ""

    def read(self) -> Overrides | None:
        """Return the copy; None if there is none. Raises OSError or ValueError if it cannot be used."""
        return self._file.read()

    async def keep(self, overrides: Overrides) -> None:
        """Store proven overrides. A failure is logged, and the next call tries again."""
        if overrides is self._kept or not override_files(os.environ):
            return
        files = {str(path): table for path, table in overrides.tables.items()}
        try:
            await asyncio.to_thread(self._file.write, {"files": files})
        except (OSError, ValueError) as error:
            if str(error) != self._error:
                log.warning("settings.backup_failed", file=str(self._file.path), error=str(error))
            self._error = str(error)
        else:
            self._kept, self._error = overrides, ""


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
    except SettingsError:
        with contextlib.suppress(SettingsError):
            if good := _last_good(settings_file, load(settings_file, Overrides()).proxy.state_dir):
                return FirstSettings(good, good)
        raise
    good = _last_good(settings_file, newest.proxy.state_dir)
    return FirstSettings(newest, keep_what_needs_restart(newest, good) if good else newest)


def _last_good(settings_file: Path | None, state_dir: Path) -> Settings | None:
    with contextlib.suppress(OSError, ValueError, SettingsError):  # `keep` reports a copy that cannot be read
        if override_files(os.environ) and (kept := GoodOverrides(state_dir).read()):
            return load(settings_file, kept)
    return None
