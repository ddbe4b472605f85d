"""Dials the machines that `members/missing.py` remembers, and keeps them in the state directory.

This also brings back a node that does not dial by itself: one whose seeds are gone, whose agent is of an older release,
or whose half of a split cluster has a balancer too.

The agent makes one join at a time, and a silent address holds it for ten seconds. So it is only asked to join a machine
whose gossip port has just taken a connection.
"""

import asyncio
import time
from dataclasses import asdict
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import structlog

from rosterd.errors import SerfError, SerfRefused
from rosterd.members.missing import DialResult, Machine, MissingMachines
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
    """Finds missing machines in the snapshots, dials them, and reports them for the status.

    `latest` returns the agent's last snapshot. `join` has the local agent join an endpoint within some seconds.
    `show` gets the missing nodes whenever they change.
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
        """The attempts in progress. A machine stays due until its attempt has a result."""
        self._shown: tuple[MissingNode, ...] = ()
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)

    async def run(self, *, may_dial: bool = True) -> None:
        """Search until cancelled."""
        stored = self._writer.load(self._read, _Stored([], frozenset()))
        self._missing = MissingMachines(stored.machines, stored.restarted)
        async with asyncio.TaskGroup() as dials:
            while True:
                if (snapshot := self._latest()) is not None:
                    self._missing.update_from(snapshot, time.time())
                    self._publish()
                    if may_dial:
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
                dials.create_task(self._dial_and_record(machine))

    async def _dial_and_record(self, machine: Machine) -> None:
        result = await self._dial(machine)
        self._dialling.remove(machine.endpoint)
        self._missing.record_dial(machine.endpoint, result, time.time())
        if result is DialResult.JOINED:
            log.info("missing_node.joined", node=machine.node, address=text_of(machine.endpoint))

    async def _dial(self, machine: Machine) -> DialResult:
        """Connect to the machine's gossip port, and only if that succeeds have the agent join it."""
        address, port = machine.endpoint
        try:
            _, writer = await asyncio.wait_for(asyncio.open_connection(str(address), port), CONNECT_WITHIN_S)
        except OSError:  # a timeout too
            return DialResult.SILENT
        writer.close()
        try:
            await self._join(text_of(machine.endpoint), JOIN_WITHIN_S)
        except SerfRefused:
            return DialResult.REFUSED
        except SerfError:  # the local agent's fault, which says nothing about the machine
            return DialResult.SILENT
        return DialResult.JOINED

    def _publish(self) -> None:
        """Pass a change of the missing nodes to the status, and log each node that is new, or new in its state."""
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
        machines = list(self._missing.machines.values())
        await self._writer.save(_Stored(machines, self._missing.restarted))

    def _read(self) -> _Stored:
        machines = self._file.read() or []
        restarted = self._restarted_file.read() or frozenset()
        return _Stored(machines, restarted)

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
    return StoredJson(state_dir / FILE, _restarted_in)


def _restarted_in(stored: Any) -> frozenset[str]:  # noqa: ANN401  any JSON value
    names = stored.get("restarted", ())  # the files of older releases lack the key
    return frozenset(map(str, names))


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
