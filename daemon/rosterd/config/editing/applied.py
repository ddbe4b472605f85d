"""What `rosterd apply` tells the daemon about the last whole folder. The rest of its store is for root alone."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Final

from rosterd.model.member import Applied
from rosterd.system.files import Rights, read_regular, replace_file
from rosterd.system.stored_json import OF_DAMAGE

_NAME: Final = "applied.json"


def store_beside(folder: Path) -> Path:
    """Not in the folder, which users copy and apply, and not in `state_dir`, where the daemon's user may write."""
    real = folder.resolve()
    return real.parent / f".{real.name}.apply"


def read_applied(folder: Path) -> Applied | None:
    """Return None if no whole folder was applied, or if the file cannot be read."""
    with suppress(OSError, *OF_DAMAGE):
        found = json.loads(read_regular(store_beside(folder) / _NAME))
        return Applied(str(found["digest"]), int(found["at"]), str(found["by"]))
    return None


def write_applied(folder: Path, applied: Applied) -> None:
    fields = {"version": 1, "digest": applied.digest, "at": applied.at, "by": applied.by}
    replace_file(store_beside(folder) / _NAME, json.dumps(fields).encode(), Rights(0o644))
