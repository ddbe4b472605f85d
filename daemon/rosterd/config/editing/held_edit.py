"""What the daemon stores about an edit that it holds, and how a command lets one in."""

import json
import os
import re
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rosterd.system.files import Rights, read_regular, replace_file
from rosterd.system.stored_json import OF_DAMAGE, StoredJson
from rosterd_node.shared import advice

HELD_EDIT: Final = "held-edit.json"

ALL: Final = "*"
"""Allows every backend to go down."""

_ALLOWED: Final = "allow-down"
_ALLOWED_FOR_S: Final = 300.0
"""A command deletes its file, unless it is killed."""

_CAUSE: Final = re.compile(r"(?m)^with this edit, no server of (\S+) would pass its health check \((.*?)\);")


@dataclass(frozen=True, slots=True)
class HeldEdit:
    """The `backends` whose checks have failed with the edit of this `digest`.

    `good_settings` are the keys of the last good settings file. Without them, a restart would let its edit in.
    """

    digest: str = ""
    backends: frozenset[str] = frozenset()
    good_settings: Mapping[str, Any] | None = None

    def as_json(self) -> Mapping[str, object]:
        return {"digest": self.digest, "backends": sorted(self.backends), "good_settings": self.good_settings}


def held_edit_file(state_dir: Path) -> StoredJson[HeldEdit]:
    return StoredJson(state_dir / HELD_EDIT, _held_edit_in)


def _held_edit_in(stored: Any) -> HeldEdit:  # noqa: ANN401  any JSON value
    good = stored["good_settings"]
    return HeldEdit(str(stored["digest"]), frozenset(map(str, stored["backends"])), good and dict(good.items()))


def error_for(causes: Mapping[str, str]) -> str:
    """Return the status's words for the result of a failed check in each backend."""
    return "\n".join(
        f"with this edit, no server of {name} would pass its health check ({cause}); it applies once a server passes. "
        f"Correct it, or if you mean it, run `{advice.rosterd('reload', '--allow-down', name)}`"
        for name, cause in sorted(causes.items())
    )


def causes_in(error: str) -> dict[str, str]:
    """Return what `error_for` was given; nothing for any other error."""
    return dict(_CAUSE.findall(error))


@contextmanager
def allowing_down(state_dir: Path, names: Collection[str]) -> Iterator[None]:
    """Keep the daemon from trying the checks of these backends meanwhile. Raises OSError."""
    path = state_dir / f"{_ALLOWED}.{os.getpid()}"
    if names:
        replace_file(path, json.dumps(list(names)).encode(), Rights(0o644))
    try:
        yield
    finally:
        with suppress(OSError):
            path.unlink()


def allowed_down(state_dir: Path) -> set[str]:
    """Return the backends that the running commands allow to go down."""
    names: set[str] = set()
    for path in state_dir.glob(f"{_ALLOWED}.*"):
        with suppress(OSError, *OF_DAMAGE):
            if abs(time.time() - path.stat().st_mtime) < _ALLOWED_FOR_S:
                names.update(json.loads(read_regular(path)))
            else:
                path.unlink()
    return names
