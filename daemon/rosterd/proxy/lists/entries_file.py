"""Stores the ledgers of run-time entries, so that they outlast the daemon, HAProxy and a reboot."""

import math
import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.proxy.lists.ledger import Ledger, Word
from rosterd.system.files import MIB
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

FILE_NAME: Final = "run-time-entries.json"

_MAX_BYTES: Final = 256 * MIB
_RENEW_EVERY_S: Final = 60


@dataclass(frozen=True, slots=True)
class KeptList:
    """A list's ledger, as the `worker` was last seen to have it, at the Unix time `seen_at`."""

    ledger: Ledger
    is_map: bool
    worker: str
    seen_at: float
    is_stored: bool = True
    """False for a list that rules write, which may hold a client's text, and may grow without end."""


class EntriesFile:
    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self._json = StoredJson(state_dir / FILE_NAME, _decoded, _MAX_BYTES)
        self._writer = writers.add(self._json.path, self._write, _log_error)

    def load(self) -> dict[str, KeptList]:
        return dict(self._writer.load(self._json.read, {}))

    async def save(self, lists: Mapping[str, KeptList]) -> None:
        """Store the lists. Their times are rounded up, so that an unchanged list is written only once a minute."""
        stored = {name: each for name, each in lists.items() if each.is_stored}
        await self._writer.save({name: replace(each, seen_at=_rounded(each.seen_at)) for name, each in stored.items()})

    def _write(self, lists: Mapping[str, KeptList]) -> None:
        self._json.write({"lists": {name: _encoded(each) for name, each in lists.items()}})


def _rounded(at: float) -> float:
    return math.ceil(at / _RENEW_EVERY_S) * _RENEW_EVERY_S


def _encoded(kept: KeptList) -> dict[str, object]:
    """Return the JSON of a list. Most keys are not in its file, so those values are left out."""
    words = {os.fsdecode(key): word for key, word in kept.ledger.words.items()}
    return {
        "is_map": kept.is_map,
        "worker": kept.worker,
        "seen_at": kept.seen_at,
        "entries": {key: _text(word.value) for key, word in words.items()},
        "in_file": {key: _text(word.in_file) for key, word in words.items() if word.in_file is not None},
        "on_disk": {key: _text(word.on_disk) for key, word in words.items() if word.on_disk != word.in_file},
        "shared": sorted(map(os.fsdecode, kept.ledger.shared)),
        "saved": sorted(map(os.fsdecode, kept.ledger.saved)),
    }


def _decoded(stored: Any) -> Mapping[str, KeptList]:  # noqa: ANN401  any JSON value
    return {name: _list_in(each) for name, each in stored["lists"].items()}


def _list_in(stored: Any) -> KeptList:  # noqa: ANN401  any JSON value
    words = {}
    for key, value in stored["entries"].items():
        in_file = stored["in_file"].get(key)
        words[os.fsencode(key)] = Word(_bytes(value), _bytes(in_file), _bytes(stored["on_disk"].get(key, in_file)))
    ledger = Ledger(words, frozenset(map(os.fsencode, stored["shared"])), frozenset(map(os.fsencode, stored["saved"])))
    return KeptList(ledger, bool(stored["is_map"]), str(stored["worker"]), float(stored["seen_at"]))


def _text(value: bytes | None) -> str | None:
    return None if value is None else os.fsdecode(value)


def _bytes(value: str | None) -> bytes | None:
    return None if value is None else os.fsencode(value)


def _log_error(error: Exception) -> None:
    effect = "run-time entries are lost if both HAProxy and the daemon restart"
    log.warning("list.entries_lost", file=FILE_NAME, error=str(error), effect=effect)
