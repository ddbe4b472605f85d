"""The rollbacks of canaries in the state directory, so that a restart does not return traffic to a worse one.

A file that is newer or damaged is reported and never replaced.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from rosterd import compat
from rosterd.system.files import read_regular, replace_file
from rosterd.weights.canary import Release, Rollback
from rosterd.weights.ejection import Sample

NAME: Final = "canary-rollbacks.json"


def encoded(rollbacks: Mapping[str, Rollback]) -> bytes:
    """Return the content of the file, which is also the payload that tells other balancers."""
    rows = {name: {**one.release._asdict(), "new": one.new, "old": one.old} for name, one in rollbacks.items()}
    return json.dumps({"version": 1, "canaries": rows}, separators=(",", ":")).encode()


def decoded(content: bytes) -> dict[str, Rollback]:
    """Raises ValueError if the content is newer or damaged."""
    try:
        found = json.loads(content)
        if not (problem := compat.version_error(found["version"])):
            return {name: _rollback(row) for name, row in found["canaries"].items()}
    except (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        problem = f"is damaged ({error!r:.200})"
    raise ValueError(f"the file {problem}; if you remove it, rosterd writes a new one")


def _rollback(row: Any) -> Rollback:  # noqa: ANN401  any JSON value
    new, old = (Sample(*map(int, row[side])) for side in ("new", "old"))
    return Rollback(Release(float(row["percent"]), str(row["servers"])), new, old)


def read(state_dir: Path) -> dict[str, Rollback]:
    """Raises OSError or ValueError."""
    try:
        return decoded(read_regular(state_dir / NAME))
    except FileNotFoundError:
        return {}


def write(state_dir: Path, rollbacks: Mapping[str, Rollback]) -> None:
    """Raises what `read` does."""
    if read(state_dir) != rollbacks:
        replace_file(state_dir / NAME, encoded(rollbacks) + b"\n")
