"""Optional files whose keys replace those of the settings file, so that a small file can stand on shipped settings."""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rosterd.errors import SettingsError
from rosterd.paths import OVERRIDES_VARIABLE, override_files


@dataclass(frozen=True, slots=True)
class Overrides:
    """The parsed files, in their order. Settings with the same values are equal, whichever file gave them.

    `main` is the parsed settings file below them; None stands for its present content.
    """

    tables: Mapping[Path, Mapping[str, Any]] = field(default_factory=dict, compare=False, repr=False)
    main: Mapping[str, Any] | None = field(default=None, compare=False, repr=False)


def present_overrides() -> Iterator[Path]:
    """Yield the files that exist.

    Raises:
        SettingsError: a file's folder is missing or closed, so that an edit of the file would be ignored.
    """
    for path in override_files(os.environ):
        if problem := _folder_problem(path.parent):
            raise SettingsError((f"{OVERRIDES_VARIABLE}: {path.parent}, the folder of {path.name}, {problem}",))
        if os.path.lexists(path):
            yield path


def _folder_problem(folder: Path) -> str:
    if not folder.is_dir():
        return "does not exist: create or mount it"
    if folder.stat().st_nlink == 0:  # a mount keeps the removed folder, and never shows its successor
        return "was removed or replaced on the host: restart the container"
    return "" if os.access(folder, os.X_OK) else f"is closed to user {os.getuid()}: run `chmod a+rx` on it"
