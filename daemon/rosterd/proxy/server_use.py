"""Reads how every worker, old ones included, uses some servers, and closes their connections."""

import math
from collections.abc import Collection, Container, Iterator
from dataclasses import dataclass, replace
from itertools import batched
from typing import Protocol

from rosterd.errors import ProxyUnreachable
from rosterd.model import Address, ServerKey
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import SHOW_OLD_WORKER, SHOW_SESSIONS, by_master, connections_in, sessions_in
from rosterd.proxy.runtime_api.stats import SHOW_SERVER_STAT, stat_rows
from rosterd.proxy.runtime_api.worker import SHOW_INFO, max_age_s

MAX_COMMANDS = 50
"""Maximum number of commands in one line to HAProxy."""


@dataclass(frozen=True, slots=True)
class ServerStat:
    """A server's row of `show stat`. `sessions` includes its queue; `is_throttled` is HAProxy's own slow start."""

    service: str
    name: str
    status: str
    weight: int
    sessions: int
    check_status: str = ""
    check_code: str = ""
    check_duration_s: float = 0.0
    is_throttled: bool = False
    is_addressed: bool = False
    """True if it has had requests that were not balanced, as with a cookie."""
    unused_s: float = math.inf
    """Whole seconds since its last request began."""
    is_further: bool = False
    """True for a further line that the template writes for the member, which rosterd does not manage."""

    @property
    def is_open(self) -> bool:
        """True if it gets requests whenever its health check passes."""
        return self.weight > 0 and not self.status.startswith(("MAINT", "DRAIN"))

    @property
    def is_draining(self) -> bool:
        """True if it gets only the requests of clients that stick to it."""
        return not self.is_open and not self.status.startswith(("MAINT", "DOWN"))


@dataclass(frozen=True, slots=True)
class WorkerUse:
    """The servers in one worker.

    `unassigned` is the number of client connections of an old worker whose next request may go to one of them. HAProxy
    refuses every change of a server in an old worker, so a drain does not reach it.
    """

    pid: int
    is_old: bool
    servers: tuple[ServerStat, ...]
    unassigned: int = 0
    reloaded_s: float = math.inf
    """The time since the reload that has started the current worker, and its counters."""


class Further(Protocol):
    """A member's further lines among the servers at its address."""

    @property
    def address(self) -> Address | None: ...

    def __contains__(self, key: ServerKey) -> bool: ...


async def read_workers(
    master: Master,
    names: Container[str],
    services: Collection[str],
    further: Further | None = None,
    *,
    is_outgoing: bool = False,
) -> tuple[WorkerUse, ...]:
    """Ask all workers for the servers of these names and the `further` ones, in these services or else in all.

    A HAProxy that `is_outgoing` has only old workers. Raises `ProxyUnreachable` or `ProxyGarbled`.
    """
    processes = await master.processes()
    found = []
    for worker in (*processes.workers, *processes.old_workers):
        answer = await master.socket.ask(by_master(SHOW_SERVER_STAT, worker.pid))
        servers = tuple(each for each in _meant(answer, names, further) if not services or each.service in services)
        is_old = is_outgoing or worker in processes.old_workers
        unassigned = 0
        if is_old and any(each.is_open for each in servers):
            answer = await master.socket.ask(by_master(SHOW_OLD_WORKER, worker.pid))
            assigned = {session.connection for session in sessions_in(answer) if session.server}
            unassigned = max(0, connections_in(answer) - len(assigned))
        reloaded_s = math.inf
        if processes.reloads and not is_old and any(each.is_draining for each in servers):
            reloaded_s = max_age_s(await master.socket.ask(by_master(SHOW_INFO, worker.pid)))
        found.append(WorkerUse(worker.pid, is_old, servers, unassigned, reloaded_s))
    if not is_outgoing and (not processes.workers or (await master.processes()).workers != processes.workers):
        raise ProxyUnreachable("HAProxy is being reloaded")
    return tuple(found)


async def close_sessions(master: Master, worker: WorkerUse, servers: Collection[ServerKey]) -> None:
    """Close the connections of these servers in a worker. Raises `ProxyUnreachable`."""
    if worker.is_old:
        sessions = sessions_in(await master.socket.ask(by_master(SHOW_SESSIONS, worker.pid)))
        commands = [f"shutdown session {each.id}" for each in sessions if (each.service, each.server) in servers]
    else:
        commands = [f"shutdown sessions server {service}/{name}" for service, name in servers]
    for batch in batched(commands, MAX_COMMANDS, strict=False):
        await master.socket.ask(by_master(";".join(batch), worker.pid))


def _meant(answer: str, names: Container[str], further: Further | None) -> Iterator[ServerStat]:
    address = further.address if further else None
    column = "" if address is None else f",[{address}]:" if address.version == 6 else f",{address}:"
    for server in _servers(answer, names, column):
        if further and (server.service, server.name) in further:
            yield replace(server, is_further=True)
        elif server.name in names:
            yield server


def _servers(answer: str, names: Container[str], address_column: str) -> Iterator[ServerStat]:
    """Yield the servers that have one of these names, or whose row has this start of an address."""

    def is_meant(line: str) -> bool:
        is_at_address = bool(address_column) and address_column in line
        return is_at_address or not line.strip() or line.partition(",")[2].partition(",")[0] in names

    header, *lines = answer.splitlines(keepends=True) or [""]
    meant = filter(is_meant, lines)
    rows = stat_rows(
        SHOW_SERVER_STAT,
        "".join([header, *meant]),
        texts=("pxname", "svname", "status", "check_status", "check_code", "check_duration", "throttle", "lastsess"),
        numbers=("weight", "scur", "qcur", "stot", "lbtot"),
    )
    for (
        service,
        name,
        status,
        check,
        code,
        duration_ms,
        throttle,
        last_s,
        weight,
        running,
        queued,
        total,
        balanced,
    ) in rows:
        duration_s = int(duration_ms) / 1000 if duration_ms.isdecimal() else 0.0
        sessions = int(running) + int(queued)
        yield ServerStat(
            service,
            name,
            status,
            int(weight),
            sessions,
            check,
            code,
            duration_s,
            bool(throttle),
            is_addressed=int(total) > int(balanced),
            unused_s=int(last_s) if last_s.isdecimal() else math.inf,
        )
