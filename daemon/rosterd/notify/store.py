"""Keeps what was announced and what waits, so that a restart neither repeats nor forgets a message.

While the state directory cannot be written, as on a full disk, a spare file beside HAProxy's socket takes over. That
folder may be on the same disk, so the spare file holds its space with blanks, and is overwritten in place. Neither
file has a URL.
"""

import contextlib
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter

from rosterd.notify.incidents import Announcement, Pending
from rosterd.notify.outbox import Outbox
from rosterd.system.stored_json import StoredJson


@dataclass(frozen=True, slots=True)
class Stored:
    """`outboxes` are by the id of their receiver. `balancer` is the name for a start without the Serf agent."""

    balancer: str = ""
    announced: tuple[Announcement, ...] = ()
    outboxes: Mapping[str, Outbox] = field(default_factory=dict)
    pending: tuple[Pending, ...] = ()


SPARE_BYTES: Final = 128 * 1024
"""Enough for a few hundred problems."""

_FORMAT: Final = TypeAdapter(Stored)


class Store:
    """Its methods block, and raise OSError or ValueError."""

    def __init__(self, state_dir: Path, runtime_dir: Path) -> None:
        self.path = state_dir / "messages.json"
        self._file = StoredJson(self.path, _FORMAT.validate_python)
        self._spare = StoredJson(runtime_dir / "messages.spare.json", _FORMAT.validate_python)

    def read(self) -> Stored:
        with contextlib.suppress(OSError, ValueError):  # it is usually blank
            if newer := self._spare.read():
                return newer
        return self._file.read() or Stored()

    def write(self, stored: Stored) -> None:
        """Write the file. An error is raised even if the spare file has taken its place, which may not last."""
        fields = _FORMAT.dump_python(stored)
        try:
            self._file.write(fields)
        except OSError, ValueError:
            self._overwrite_spare(json.dumps({"version": 1, **fields}))
            raise
        with contextlib.suppress(OSError):  # the folder may be HAProxy's alone
            self._overwrite_spare("")

    def _overwrite_spare(self, text: str) -> None:
        descriptor = os.open(self._spare.path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(text.encode().ljust(SPARE_BYTES))
            file.truncate()
