"""The rollbacks of canaries in the state directory, so that a restart does not return traffic to a worse one."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from rosterd.system.stored_json import StoredJson
from rosterd.weights.canary import Release, Rollback
from rosterd.weights.ejection import Sample

NAME: Final = "canary-rollbacks.json"


def stored_in(state_dir: Path) -> StoredJson[Mapping[str, Rollback]]:
    return StoredJson(state_dir / NAME, rollbacks_in)


def fields_of(rollbacks: Mapping[str, Rollback]) -> dict[str, object]:
    """Return the content of the file, which is also the payload that tells other balancers."""
    rows = {name: {**one.release._asdict(), "new": one.new, "old": one.old} for name, one in rollbacks.items()}
    return {"canaries": rows}


def rollbacks_in(fields: Any) -> Mapping[str, Rollback]:  # noqa: ANN401  any JSON value
    return {name: _rollback(row) for name, row in fields["canaries"].items()}


def _rollback(row: Any) -> Rollback:  # noqa: ANN401  any JSON value
    new, old = (Sample(*map(int, row[side])) for side in ("new", "old"))
    return Rollback(Release(float(row["percent"]), str(row["servers"])), new, old)
