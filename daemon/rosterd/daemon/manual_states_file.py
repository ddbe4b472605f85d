"""Keeps the manual states in the state directory, so that they outlive the daemon and its container."""

import asyncio
import re
import time
from collections.abc import Mapping
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.members.validation import NAME
from rosterd.model import AdminState, Server, ServerKey, port_name
from rosterd.reconcile.manual.away import AwayLine
from rosterd.reconcile.manual.states import Lasting, ManualStates
from rosterd.reconcile.manual.stored import StoredState
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

FILE: Final = "manual-states.json"

_PORT: Final = re.compile(r":[0-9]+$")

_STATES: Final = {each.value: each for each in (AdminState.DRAIN, AdminState.MAINT)}


class ManualStatesFile:
    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self._file = StoredJson(state_dir / FILE, _lasting_in)
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)

    def read(self) -> Lasting:
        return self._writer.load(self._file.read, Lasting({}, {}, {}))

    def save_soon(self, lasting: Lasting) -> None:
        self._writer.save_soon(lasting)

    def _write(self, lasting: Lasting) -> None:
        self._file.write(
            {
                "servers": [_state_row(key, stored) for key, stored in lasting.stored.items()],
                "away": [_away_row(service, away) for (service, _), away in lasting.away.items()],
                "enabled": [{"service": service, "server": name} for service, name in lasting.enabled],
            }
        )

    def _log_file_error(self, error: Exception) -> None:
        effect = "a member that is away while the daemon restarts returns without its manual state"
        log.warning("manual_states.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def restore_and_keep(manual: ManualStates, file: ManualStatesFile) -> None:
    """Restore the states of the last daemon, and write each change from now on."""

    def save() -> None:
        file.save_soon(manual.lasting)

    manual.restore(file.read())
    manual.on_change = partial(asyncio.get_running_loop().call_soon_threadsafe, save)


# --- writing -----------------------------------------------------------------------------------------------------


def _state_row(key: ServerKey, stored: StoredState) -> Mapping[str, object]:
    service, name = key
    return {
        "service": service,
        "server": name,
        "is_of_machine": stored.is_of_machine,
        "node": stored.node,
        "address": str(stored.address),
        "state": stored.state.value,
        "awaits_return": stored.awaits_return,
        "returned_at": stored.returned_at,
        "worker": stored.worker,
    }


def _away_row(service: str, away: AwayLine) -> Mapping[str, object]:
    line = away.line
    age_s = time.monotonic() - away.since
    return {
        "service": service,
        "server": line.name,
        "id": line.id,
        "address": str(line.address),
        "port": line.port,
        "weight": line.weight,
        "tags": dict(line.tags),
        "node_tag": line.node_tag,
        "state": away.state.value,
        "since": round(time.time() - age_s),
    }


# --- reading -----------------------------------------------------------------------------------------------------


def _lasting_in(fields: Any) -> Lasting:  # noqa: ANN401  any JSON value
    return Lasting(
        stored=_states_in(fields),
        away={_key_in(row): _away_line(row) for row in fields.get("away", ())},
        # Like all holds, that of an enabled server begins anew with the daemon.
        enabled={_key_in(row): time.monotonic() for row in fields.get("enabled", ())},
    )


def _key_in(row: Any) -> ServerKey:  # noqa: ANN401  any JSON value
    return str(row["service"]), str(row["server"])


def _states_in(fields: Any) -> Mapping[ServerKey, StoredState]:  # noqa: ANN401  any JSON value
    states = {}
    for row in fields["servers"]:
        if not NAME.fullmatch(_PORT.sub("", row["server"])):
            raise ValueError(f"{row['server']!r} is no server's name")
        # Up to 0.13.0, the port of a range was stored apart from the name.
        name = port_name(row["server"], int(row["port"])) if "port" in row else row["server"]
        returned_at = row.get("returned_at")  # 0.9.0 has stored nothing about a return
        states[str(row["service"]), name] = StoredState(
            _STATES[row["state"]],
            ip_address(row["address"]),
            str(row["node"]),
            is_of_machine=bool(row.get("is_of_machine", True)),
            awaits_return=bool(row.get("awaits_return")),
            returned_at=None if returned_at is None else float(returned_at),
            worker=str(row["worker"]) if row.get("worker") else None,
        )
    return states


def _away_line(row: Any) -> AwayLine:  # noqa: ANN401  any JSON value
    line = Server(
        name=str(row["server"]),
        id=int(row["id"]),
        address=ip_address(row["address"]),
        port=int(row["port"]),
        weight=int(row["weight"]),
        state=AdminState.MAINT,
        tags={tag: str(value) for tag, value in row["tags"].items()},
        node_tag=str(row["node_tag"]),
    )
    age_s = max(0.0, time.time() - float(row["since"]))  # the clock may have been set back
    return AwayLine(line, AdminState(row["state"]), time.monotonic() - age_s)
