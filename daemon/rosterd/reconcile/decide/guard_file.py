"""Stores the removed machines that still count for the isolation guard, so that a restart does not end the guard."""

from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.model import ServerKey
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

FILE: Final = "guard.json"


class GuardFile:
    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self._file = StoredJson(state_dir / FILE, _machines_in)
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)

    def read(self) -> frozenset[ServerKey]:
        return self._writer.load(self._file.read, frozenset())

    async def save(self, written_off: frozenset[ServerKey]) -> None:
        """Write the machines if they have changed."""
        await self._writer.save(written_off)

    def _write(self, written_off: frozenset[ServerKey]) -> None:
        rows = [{"service": service, "member": name} for service, name in sorted(written_off)]
        self._file.write({"written_off": rows})

    def _log_file_error(self, error: Exception) -> None:
        effect = "a restart of rosterd may end the isolation guard"
        log.warning("guard.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def _machines_in(stored: Any) -> frozenset[ServerKey]:  # noqa: ANN401  any JSON value
    return frozenset((str(row["service"]), str(row["member"])) for row in stored["written_off"])
