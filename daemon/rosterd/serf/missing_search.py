"""Dials the machines that `members/missing.py` remembers, and keeps them in the state directory.

This also brings back a node that does not dial by itself: one whose seeds are gone, whose agent is of an older release,
or whose half of a split cluster has a balancer too.

The agent makes one join at a time, and a silent address holds it for ten seconds. So it is only asked to join a machine
whose gossip port has just taken a connection.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import asdict
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import structlog

from rosterd.errors import SerfError, SerfRefused
from rosterd.members.missing import Dialled, Machine, MissingMachines
from rosterd.serf.endpoints import text_of
from rosterd.system.stored_json import StoredJson

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from rosterd.model import Endpoint, Snapshot
    from rosterd.model.member import MissingNode
    from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)

FILE: Final = "missing-nodes.json"
CONNECT_WITHIN_S: Final = 3.0
JOIN_WITHIN_S: Final = 15.0


class _Stored(NamedTuple):
    machines: list[Machine]
    restarted: frozenset[str]


class MissingSearch:
    """Follows the snapshots of `latest`, and gives `show` the nodes for the status whenever they change.

    `join` has the local agent join an endpoint within some seconds.
    """

    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        join: Callable[[str, float], Awaitable[int]],
        interval_s: float,
        warning_s: float,
        state_dir: Path,
        writers: StateWriters,
        latest: Callable[[], Snapshot | None],
        show: Callable[[tuple[MissingNode, ...]], None],
    ) -> None:
        self._join = join
        self._interval_s = interval_s
        self._warning_s = warning_s
        self._latest = latest
        self._show = show
        self._file = machines_file(state_dir)
        self._restarted_file = restarted_file(state_dir)
        self._missing = MissingMachines()
        self._dialling: set[Endpoint] = set()
        self._shown: tuple[MissingNode, ...] = ()
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)

    async def run(self) -> None:
        """Search until cancelled."""
        stored = self._writer.load(self._read, _Stored([], frozenset()))
        self._missing = MissingMachines(stored.machines, stored.restarted)
        async with asyncio.TaskGroup() as dials:
            while True:
                if (snapshot := self._latest()) is not None:
                    self._missing.see(snapshot, time.time())
                    self._publish()
                    self._start_dials(dials)
                    await self._store()
                await asyncio.sleep(self._interval_s)

    async def give_up(self, name: str) -> bool:
        """Stop looking for the machine of this name, and return whether it was missing."""
        was_missing = self._missing.give_up(name)
        self._publish()
        if was_missing:
            await self._store()  # before the operator is told, so that a restart cannot undo it
        return was_missing

    def _start_dials(self, dials: asyncio.TaskGroup) -> None:
        for machine in self._missing.due(time.time()):
            if machine.endpoint not in self._dialling:
                self._dialling.add(machine.endpoint)
                dials.create_task(self._search(machine))

    async def _search(self, machine: Machine) -> None:
        result = await self._dial(machine)
        self._dialling.remove(machine.endpoint)
        self._missing.note(machine.endpoint, result, time.time())
        if result is Dialled.JOINED:
            log.info("missing_node.joined", node=machine.node, address=text_of(machine.endpoint))

    async def _dial(self, machine: Machine) -> Dialled:
        address, port = machine.endpoint
        try:
            _, writer = await asyncio.wait_for(asyncio.open_connection(str(address), port), CONNECT_WITHIN_S)
        except OSError:  # a timeout too
            return Dialled.SILENT
        writer.close()
        try:
            await self._join(text_of(machine.endpoint), JOIN_WITHIN_S)
        except SerfRefused:
            return Dialled.REFUSED
        except SerfError:  # the local agent's fault, which says nothing about the machine
            return Dialled.SILENT
        return Dialled.JOINED

    def _publish(self) -> None:
        shown = self._missing.shown(time.time(), self._warning_s)
        if shown == self._shown:
            return
        logged = {(each.node, each.refuses) for each in self._shown}
        for each in shown:
            if (each.node, each.refuses) not in logged:
                log.warning("missing_node.noted", node=each.node, address=str(each.address), refuses=each.refuses)
        self._shown = shown
        self._show(shown)

    async def _store(self) -> None:
        await self._writer.save(_Stored(list(self._missing.machines.values()), self._missing.restarted))

    def _read(self) -> _Stored:
        return _Stored(self._file.read() or [], self._restarted_file.read() or frozenset())

    def _write(self, stored: _Stored) -> None:
        rows = [_row_of(each) for each in stored.machines]
        self._file.write({"machines": rows, "restarted": sorted(stored.restarted)})

    def _log_file_error(self, error: Exception) -> None:
        effect = "a restart of rosterd forgets the missing nodes"
        log.warning("missing_node.unsaved", file=str(self._file.path), error=str(error), effect=effect)


def machines_file(state_dir: Path) -> StoredJson[list[Machine]]:
    return StoredJson(state_dir / FILE, _machines_in)


def restarted_file(state_dir: Path) -> StoredJson[frozenset[str]]:
    """Return a reader of the restarted members in the same file."""
    return StoredJson(state_dir / FILE, lambda stored: frozenset(map(str, stored.get("restarted", ()))))


def _row_of(machine: Machine) -> dict[str, object]:
    address, port = machine.endpoint
    return asdict(machine) | {"endpoint": [str(address), port]}


def _machines_in(stored: Any) -> list[Machine]:  # noqa: ANN401  any JSON value
    return [
        Machine(
            node=str(row["node"]),
            member=str(row["member"]),
            role=str(row["role"]),
            endpoint=(ip_address(row["endpoint"][0]), int(row["endpoint"][1])),
            since=float(row["since"]),
            role_size=int(row["role_size"]),
            is_replaced=bool(row["is_replaced"]),
            is_given_up=bool(row["is_given_up"]),
            refused_since=None if row["refused_since"] is None else float(row["refused_since"]),
        )
        for row in stored["machines"]
    ]
