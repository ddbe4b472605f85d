"""The rollbacks of canaries in the state directory, so that a restart does not return traffic to a worse one."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from rosterd.model.counters import Sample
from rosterd.releases.canary import Release, Rollback
from rosterd.system.stored_json import StoredJson

NAME: Final = "canary-rollbacks.json"


def stored_in(state_dir: Path) -> StoredJson[Mapping[str, Rollback]]:
    return StoredJson(state_dir / NAME, rollbacks_in)


def fields_of(rollbacks: Mapping[str, Rollback]) -> dict[str, object]:
    """Return the content of the file. Without members, it is also the payload that tells other balancers."""
    rows = {name: _row(each) for name, each in rollbacks.items()}
    return {"canaries": rows}


def _row(rollback: Rollback) -> dict[str, object]:
    members = {"members": sorted(rollback.members)} if rollback.members else {}
    return {**rollback.release._asdict(), "new": rollback.new[:2], "old": rollback.old[:2], **members}


def rollbacks_in(fields: Any) -> Mapping[str, Rollback]:  # noqa: ANN401  any JSON value
    return {name: _rollback(row) for name, row in fields["canaries"].items()}


def _rollback(row: Any) -> Rollback:  # noqa: ANN401  any JSON value
    new, old = (Sample(*map(int, row[side])) for side in ("new", "old"))
    return Rollback(
        Release(float(row["percent"]), str(row["servers"])), new, old, frozenset(map(str, row.get("members", ())))
    )
