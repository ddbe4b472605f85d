"""Keeps what was announced and what waits, so that a restart neither repeats nor forgets a message.

While the state directory cannot be written, as on a full disk, the file is beside HAProxy's socket, which is usually
in memory. It has no URL.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter

from rosterd.notify.incidents import Announcement
from rosterd.notify.outbox import Outbox
from rosterd.system.stored_json import StoredJson


@dataclass(frozen=True, slots=True)
class Stored:
    """`outboxes` are by the id of their receiver. `balancer` is the name for a start without the Serf agent."""

    balancer: str = ""
    announced: tuple[Announcement, ...] = ()
    outboxes: Mapping[str, Outbox] = field(default_factory=dict)


_FORMAT: Final = TypeAdapter(Stored)


class Store:
    """Its methods block, and raise OSError or ValueError."""

    def __init__(self, state_dir: Path, runtime_dir: Path) -> None:
        self._file = StoredJson(state_dir / "messages.json", _FORMAT.validate_python)
        self._spare = StoredJson(runtime_dir / "messages.spare.json", _FORMAT.validate_python)

    def read(self) -> Stored:
        return self._spare.read() or self._file.read() or Stored()

    def write(self, stored: Stored) -> None:
        """Write the file. An error is raised even if the spare file has taken its place, which a reboot loses."""
        fields = _FORMAT.dump_python(stored)
        try:
            self._file.write(fields)
        except (OSError, ValueError):
            self._spare.write(fields)
            raise
        self._spare.path.unlink(missing_ok=True)
