"""Keeps the notes of manual states in the state directory, so that they outlive the daemon and its container."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.daemon.stored_away import away_fields, enabled_in, kept_in
from rosterd.members.validation import NAME
from rosterd.model import AdminState, ServerKey, port_name
from rosterd.reconcile.manual_notes import Lasting, ManualNote, ManualNotes
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

FILE: Final = "manual-states.json"

_PORT: Final = re.compile(r":[0-9]+$")
"""After a rollback, 0.9.0 adopts the servers of a range, and stores their whole names."""

_STATES: Final = {each.value: each for each in (AdminState.DRAIN, AdminState.MAINT)}


class StoredNotes:
    """Restores the notes when it is built, and from then on writes each change."""

    def __init__(self, state_dir: Path, notes: ManualNotes, writers: StateWriters) -> None:
        self._file = StoredJson(state_dir / FILE, _contents_of)
        self._notes = notes
        self._writer = writers.add(self._file.path, self._write, self._log_failure)
        notes.restore(*self._writer.load(self._file.read, notes.lasting))
        # Beside many servers, the steps that change the notes run in a thread.
        notes.on_change = partial(asyncio.get_running_loop().call_soon_threadsafe, self._save)

    def _save(self) -> None:
        self._writer.save_soon(self._notes.lasting)

    def _write(self, lasting: Lasting) -> None:
        rows = [
            {
                "service": service,
                **_name_fields(name, note),
                "node": note.node,
                "address": str(note.address),
                "state": note.state.value,
                "awaits_return": note.awaits_return,
                "returned_at": note.returned_at,
                "worker": note.worker,
            }
            for (service, name), note in lasting.notes.items()
        ]
        self._file.write({"servers": rows, **away_fields(lasting.kept, lasting.enabled)})

    def _log_failure(self, error: Exception) -> None:
        effect = "a member that is away while the daemon restarts returns without its manual state"
        log.warning("manual_states.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def _name_fields(name: str, note: ManualNote) -> Mapping[str, object]:
    """Return the fields that name a server. The port stands apart, since 0.9.0 would refuse the whole file."""
    member, _, port = name.partition(":")
    if not port:
        return {"server": member}
    return {"server": member, "port": int(port), "is_of_machine": note.is_of_machine}


def _contents_of(stored: Any) -> Lasting:  # noqa: ANN401  any JSON value
    return Lasting(_notes_in(stored), kept_in(stored), enabled_in(stored))


def _notes_in(stored: Any) -> Mapping[ServerKey, ManualNote]:  # noqa: ANN401  any JSON value
    notes = {}
    for row in stored["servers"]:
        if not NAME.fullmatch(_PORT.sub("", row["server"])):
            raise ValueError(f"{row['server']!r} is no server's name")
        name = port_name(row["server"], int(row["port"])) if "port" in row else row["server"]
        returned_at = row.get("returned_at")  # 0.9.0 has stored nothing about a return
        notes[str(row["service"]), name] = ManualNote(
            _STATES[row["state"]],
            ip_address(row["address"]),
            str(row["node"]),
            is_of_machine=bool(row.get("is_of_machine", True)),
            awaits_return=bool(row.get("awaits_return")),
            returned_at=None if returned_at is None else float(returned_at),
            worker=str(row["worker"]) if row.get("worker") else None,
        )
    return notes
