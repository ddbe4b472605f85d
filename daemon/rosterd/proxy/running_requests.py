"""Lists the requests that HAProxy is passing to some servers, and finds out which of them still run.

The counters of a server do not tell a write from a read, or one request from the next. `show sess ADDRESS` does. Its
format is not documented, so a stream that cannot be read is left out, and nobody waits for it.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import Final

from rosterd.model import ServerKey
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import SHOW_SESSIONS, by_master, sessions_in
from rosterd.proxy.server_use import MAX_COMMANDS

MAX_STREAMS: Final = 1000
"""HAProxy searches all its streams for each one. The youngest are read, since WebSockets are mostly old."""

_WRITES: Final = (3, 4, 5, 8)
"""HAProxy's numbers for POST, PUT, DELETE, and any method that it does not know, such as PATCH."""
_NO_STATUS: Final = -1
_STREAM: Final = re.compile(
    r"(?m)^(0x[0-9a-f]+): \[.*?\] id=(\d+) .*\n(?: .*\n)*?  txn=\S+ .*?\bmeth=(\d+) status=(-?\d+)"
)


@dataclass(frozen=True, slots=True)
class RunningRequest:
    """A stream of the worker `pid`. HAProxy gives its `address` to the next stream, but not its `number`."""

    pid: int
    address: str
    number: int
    is_write: bool = field(compare=False)
    has_response: bool = field(compare=False)
    container: str = field(default="", compare=False)
    """The outgoing container that has the worker; empty for this one."""


async def running_requests(master: Master, servers: Collection[ServerKey]) -> list[RunningRequest]:
    """Return the HTTP requests of these servers, in old workers too. Raises `ProxyError`."""
    processes = await master.processes()
    requests = []
    for worker in (*processes.workers, *processes.old_workers):
        listed = sessions_in(await master.socket.ask(by_master(SHOW_SESSIONS, worker.pid)))
        sessions = [session for session in listed if (session.service, session.server) in servers]
        sessions.sort(key=lambda session: session.age_s)
        requests += await _read(master, worker.pid, [session.id for session in sessions[:MAX_STREAMS]])
    return requests


async def still_running(master: Master, requests: Collection[RunningRequest]) -> list[RunningRequest]:
    """Return those of the requests that have not ended, as they are now. Raises `ProxyError`."""
    found = []
    for pid in {request.pid for request in requests}:
        found += await _read(master, pid, [request.address for request in requests if request.pid == pid])
    known = set(requests)
    return [request for request in found if request in known]


async def _read(master: Master, pid: int, addresses: Sequence[str]) -> list[RunningRequest]:
    requests: list[RunningRequest] = []
    for batch in batched(addresses, MAX_COMMANDS, strict=False):
        commands = ";".join(f"{SHOW_SESSIONS} {address}" for address in batch)
        requests += _parse_streams(pid, await master.socket.ask(by_master(commands, pid)))
    return requests


def _parse_streams(pid: int, text: str) -> Iterator[RunningRequest]:
    for address, number, method, status in _STREAM.findall(text):
        yield RunningRequest(pid, address, int(number), int(method) in _WRITES, int(status) != _NO_STATUS)
