"""The ideal watcher: it records when `members` of an agent showed a change, and replaces missing Serf clients.

It requests `stats`, which is small, every few milliseconds, and `members` after a change or a log line, because the
agent logs a join when its table has it. It runs in a thread of the benchmark's own process and uses no code of the
daemon, so that the measurement is independent.
"""

import ipaddress
import select
import socket
import threading
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Self

import msgpack

if TYPE_CHECKING:
    from collections.abc import Callable

STATS_EVERY_S = 0.002
MEMBERS_EVERY_S = 0.5
_ANSWER_S = 30.0


@dataclass(frozen=True, slots=True)
class Row:
    """A row of the member table."""

    name: str
    address: str
    status: str
    tags: dict[str, str] = field(hash=False)

    @property
    def serves(self) -> bool:
        """True if a load balancer that follows Serf sends requests to this member."""
        return self.status == "alive" and self.tags.get("role") == "backend"


Table = dict[str, Row]


class SerfQuestions:
    """A connection to an agent's RPC, for one request at a time."""

    def __init__(self, rpc_address: tuple[str, int]) -> None:
        self._socket = socket.create_connection(rpc_address, timeout=_ANSWER_S)
        self._unpacker = msgpack.Unpacker(raw=True)
        self._seq = 0
        self._monitor = -1
        self.has_news = False
        self.ask("handshake", {"Version": 1}, has_body=False)

    def subscribe(self) -> None:
        """Request the agent's log. Only the arrival of a line matters."""
        self._monitor = self._seq + 1
        self.ask("monitor", {"LogLevel": "INFO"}, has_body=False)

    def ask(self, command: str, arguments: dict[str, Any] | None = None, *, has_body: bool = True) -> dict[bytes, Any]:
        """Send a request, and return the body of its reply, which is empty without `has_body`.

        Raises:
            OSError: the agent has closed the connection or does not answer in time.
        """
        self._seq += 1
        request = msgpack.packb({"Command": command, "Seq": self._seq})
        self._socket.sendall(request + (msgpack.packb(arguments) if arguments is not None else b""))
        while (seq := self._next()[b"Seq"]) != self._seq:
            self._expect_log(seq)
        return self._next() if has_body else {}

    def wait(self, seconds: float) -> None:
        """Wait until the time is over or a log line arrives."""
        if select.select([self._socket], [], [], seconds)[0]:
            self._expect_log(self._next()[b"Seq"])

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def _expect_log(self, seq: int) -> None:
        if seq != self._monitor:
            raise OSError(f"an answer to request {seq}, which was not sent")
        self._next()
        self.has_news = True

    def _next(self) -> dict[bytes, Any]:
        while True:
            for item in self._unpacker:
                found: dict[bytes, Any] = item
                return found
            data = self._socket.recv(65_536)
            if not data:
                raise OSError("the agent closed the connection")
            self._unpacker.feed(data)


def read_table(questions: SerfQuestions) -> Table:
    """Return the member table."""
    rows = (_row(member) for member in questions.ask("members")[b"Members"])
    return {row.name: row for row in rows}


def _row(member: dict[bytes, Any]) -> Row:
    return Row(
        name=member[b"Name"].decode(),
        address=str(ipaddress.ip_address(member[b"Addr"])),
        status=member[b"Status"].decode(),
        tags={key.decode(): value.decode() for key, value in member[b"Tags"].items()},
    )


class Watcher:
    """Watches an agent while the context lasts. `on_change` is called in its thread with each changed table."""

    def __init__(self, rpc_address: tuple[str, int], has_news: Callable[[Table], None] | None = None) -> None:
        self.table: Table = {}
        self._on_change = has_news
        self._seen: dict[tuple[str, str], float] = {}
        self._questions = SerfQuestions(rpc_address)
        self._stopping = threading.Event()
        self._error: Exception | None = None
        self._thread = threading.Thread(target=self._watch, daemon=True)

    def seen(self, name: str, status: str) -> float | None:
        """Return when the table first showed this member with this status, or None if it has not."""
        if self._error is not None:
            raise self._error
        return self._seen.get((name, status))

    def alive(self) -> int:
        """Return the number of members that are alive."""
        if self._error is not None:
            raise self._error
        return sum(row.status == "alive" for row in self.table.values())

    def __enter__(self) -> Self:
        self._questions.subscribe()
        self._look()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()
        self._questions.close()

    def _watch(self) -> None:
        try:
            self._watch_until_stopped()
        except Exception as error:  # noqa: BLE001  the next caller gets the error, because a thread has no caller
            self._error = error

    def _watch_until_stopped(self) -> None:
        counters: object = None
        looked_at = time.monotonic()
        while not self._stopping.is_set():
            self._questions.wait(STATS_EVERY_S)
            now_counters = self._questions.ask("stats")[b"serf"]
            if now_counters != counters or self._questions.has_news or time.monotonic() - looked_at > MEMBERS_EVERY_S:
                self._questions.has_news = False
                counters, looked_at = now_counters, time.monotonic()
                self._look()

    def _look(self) -> None:
        table = read_table(self._questions)
        now = time.monotonic()
        if table == self.table:
            return
        for row in table.values():
            self._seen.setdefault((row.name, row.status), now)
        self.table = table
        if self._on_change is not None:
            self._on_change(table)
