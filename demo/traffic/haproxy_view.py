"""Reads HAProxy's state from HAProxy itself, so that the demo does not depend on the daemon that it checks.

`show stat` on the runtime socket lists the servers and their state; `show proc` on the master socket
shows how often HAProxy has reloaded. Parsing is pure; `ask` opens one connection for each question.
"""

import asyncio
import csv
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from pathlib import Path

Endpoint: TypeAlias = "Path | tuple[str, int]"
"""A unix socket, or an address and port."""

INTERNAL = "rosterd:"
"""The prefix of the template's own backends and servers, which stand for no node."""

LARGEST_REPLY = 1_000_000
SOCKET_TIMEOUT_S = 2.0
MASTER_ABSENT_S = 3.0
_POLL_S = 0.02


class HAProxyUnreadableError(Exception):
    """HAProxy does not answer, or its answer has an unexpected format."""


@dataclass(frozen=True, slots=True)
class ServerView:
    """One server line as HAProxy runs it; `status` is HAProxy's word: UP, DOWN, MAINT, `UP 1/3` …."""

    name: str
    address: str
    status: str
    weight: int

    @property
    def is_up(self) -> bool:
        """True if the server gets traffic."""
        return self.status.startswith(("UP", "no check"))


@dataclass(frozen=True, slots=True)
class Master:
    """The master process: how often it reloaded, the pid of its newest worker, and how many old ones still finish."""

    reloads: int
    worker: int
    old_workers: int = field(compare=False)


async def read_servers(runtime: Endpoint) -> tuple[ServerView, ...]:
    """Return all servers of all backends; HAProxyUnreadableError if HAProxy does not answer."""
    return parse_servers(await ask(runtime, "show stat"))


async def read_master(master_socket: Path) -> Master:
    """Return the state of the master. The query is repeated, because a reload removes the socket for a moment."""
    loop = asyncio.get_running_loop()
    give_up_at = loop.time() + MASTER_ABSENT_S
    while True:
        try:
            return parse_master(await ask(master_socket, "show proc"))
        except HAProxyUnreadableError:
            if loop.time() > give_up_at:
                raise
        await asyncio.sleep(_POLL_S)


async def ask(endpoint: Endpoint, question: str) -> str:
    """Send one command, and return the answer, which the master completes only after this end has closed its half."""
    try:
        async with asyncio.timeout(SOCKET_TIMEOUT_S):
            reader, writer = await _connect(endpoint)
            try:
                writer.write(f"{question}\n".encode())
                writer.write_eof()
                return (await _read_all(reader)).decode("utf-8", "replace")
            finally:
                writer.close()
    except OSError as error:
        raise HAProxyUnreadableError(f"{endpoint}: {str(error) or 'no answer in time'}") from error


async def _connect(endpoint: Endpoint) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    if isinstance(endpoint, tuple):
        return await asyncio.open_connection(*endpoint)
    return await asyncio.open_unix_connection(str(endpoint))


async def _read_all(reader: asyncio.StreamReader) -> bytes:
    answer = b""
    while chunk := await reader.read(65_536):
        answer += chunk
        if len(answer) > LARGEST_REPLY:
            raise HAProxyUnreadableError(f"an answer longer than {LARGEST_REPLY} bytes")
    return answer


def parse_servers(reply: str) -> tuple[ServerView, ...]:
    """Return the rows of servers in `show stat`."""
    rows = csv.DictReader(reply.removeprefix("# ").splitlines())
    try:
        return tuple(
            ServerView(row["svname"], row["addr"].rpartition(":")[0], row["status"], int(row["weight"] or 0))
            for row in rows
            if _is_node(row)
        )
    except (KeyError, ValueError, AttributeError) as error:
        raise HAProxyUnreadableError(f"show stat: {error!r}") from error


def _is_node(row: dict[str, str]) -> bool:
    is_server = row["type"] == "2"  # 0 frontend, 1 backend, 2 server, 3 listener
    return is_server and not row["pxname"].startswith(INTERNAL) and not row["svname"].startswith(INTERNAL)


def parse_master(reply: str) -> Master:
    """Return the master's row in `show proc`, with the pid of the newest worker, which has seen no reload."""
    rows = [line.split() for line in reply.splitlines() if line and not line.startswith("#")]
    masters = [int(row[2]) for row in rows if len(row) > 2 and row[1] == "master" and row[2].isdecimal()]
    workers = [int(row[0]) for row in rows if len(row) > 2 and row[1:3] == ["worker", "0"]]
    old_workers = sum(len(row) > 2 and row[1] == "worker" and row[2] != "0" for row in rows)
    if not masters or not workers:
        raise HAProxyUnreadableError(f"show proc: {reply!r}")
    return Master(masters[0], workers[-1], old_workers)
