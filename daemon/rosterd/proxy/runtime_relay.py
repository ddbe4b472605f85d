"""HAProxy's runtime API over TCP on loopback: a relay to its unix socket that refuses HTTP.

HAProxy could listen on TCP itself, but it skips lines that it does not know and obeys those after them. A web page, or
a server that fetches URLs for its clients, could thus send commands in a request body. So the relay checks the first
line before it connects: HTTP has a request line, and TLS and binary protocols start with a byte that no command starts
with. After that it passes bytes on without parsing them.

- An address in use is retried: an earlier HAProxy may hold it until its next reload.
- HAProxy accepts ten connections (`stats maxconn`), and rosterd needs some of them. Beyond `max_connections` the relay
  closes the oldest connection that has sent no line, or else the one that has been idle for longest.
- The relay closes connections that send no first line or stop reading. HAProxy closes idle ones (`stats timeout`).
"""

import asyncio
import os
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from rosterd.escaping import escaped
from rosterd.telemetry.events import RateLimit

log = structlog.get_logger(__name__)


MAX_FIRST_LINE = 16384
"""Bytes; HAProxy does not accept a longer line either."""

_HTTP_VERSION = re.compile(rb"HTTP/", re.IGNORECASE)
_REQUEST_LINE = re.compile(rb"\S+\s+(?:/|\*|\w+://)")
_COMMAND = re.compile(rb"[a-z@;][\x20-\x7e\t]*\s*|[a-z@;].*<<.*", re.DOTALL)


def refusal(line: bytes) -> str:
    """Return why the relay refuses this first line; empty if the relay passes it on."""
    if len(line) > MAX_FIRST_LINE:
        return f"the first line is longer than {MAX_FIRST_LINE} bytes"
    text = line.strip()
    if _HTTP_VERSION.search(text) or _REQUEST_LINE.match(text):
        return "the first line is an HTTP request"
    if not _COMMAND.fullmatch(text):
        return "the first line does not start like a command of HAProxy"
    return ""


CHUNK = 65536
MAX_TEXT_LOGGED = 80


@dataclass(frozen=True, slots=True)
class RelayLimits:
    """Limits of the relay's connections, and the time between two attempts to listen."""

    max_connections: int = 5
    first_line_within_s: float = 60.0
    stalled_after_s: float = 60.0
    retry_after_s: float = 1.0


@dataclass(slots=True)
class RuntimeRelay:
    """Relays connections to `host:port` to the unix socket at `path`; `clock` returns monotonic seconds."""

    host: str
    port: int
    path: Path
    clock: Callable[[], float]
    limits: RelayLimits = RelayLimits()
    _tasks: dict[asyncio.StreamWriter, asyncio.Task[None]] = field(default_factory=dict, init=False)
    """The task of each connection; the connection that has been idle for longest is the first."""
    _silent: set[asyncio.StreamWriter] = field(default_factory=set, init=False)
    """Connections without a first line."""
    _refusals: RateLimit = field(default_factory=RateLimit, init=False)

    async def run(self) -> None:
        server = await self._listen()
        log.info("runtime_relay.opened", address=self.host, port=self.port)
        try:
            await asyncio.Event().wait()
        finally:
            server.close()
            tasks = tuple(self._tasks.values())
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _listen(self) -> asyncio.Server:
        """Listen; retry for as long as another process holds the address."""
        said = ""
        while True:
            try:
                return await asyncio.start_server(
                    self._accept, self.host, self.port, limit=MAX_FIRST_LINE, reuse_address=True
                )
            except OSError as error:
                reason = os.strerror(error.errno) if error.errno else str(error)
                if reason != said:
                    said = reason
                    effect = f"the daemon retries the address every {self.limits.retry_after_s:g} s"
                    log.warning("runtime_relay.blocked", address=self.host, port=self.port, error=reason, effect=effect)
                await asyncio.sleep(self.limits.retry_after_s)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._tasks) >= self.limits.max_connections:
            self._close_one()
        self._silent.add(writer)
        task = self._tasks[writer] = asyncio.create_task(self._serve(reader, writer))
        task.add_done_callback(lambda _: self._forget(writer))

    def _close_one(self) -> None:
        idle_longest = next(iter(self._tasks))
        closed = next((each for each in self._tasks if each in self._silent), idle_longest)
        closed.transport.abort()
        self._tasks[closed].cancel()
        self._forget(closed)

    def _forget(self, writer: asyncio.StreamWriter) -> None:
        self._tasks.pop(writer, None)
        self._silent.discard(writer)

    def _note_activity(self, writer: asyncio.StreamWriter) -> None:
        if (task := self._tasks.pop(writer, None)) is not None:
            self._tasks[writer] = task

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            line = await self._first_line(reader)
            self._silent.discard(writer)
            if line and not self._is_refused(line):
                await self._relay(line, reader, writer)
        except OSError, TimeoutError:
            pass  # one end has closed or stalled: the connection ends
        finally:
            writer.transport.abort()

    async def _first_line(self, reader: asyncio.StreamReader) -> bytes:
        """Return everything up to the end of the first line that is not blank; empty if the peer sends none."""
        read = b""
        async with asyncio.timeout(self.limits.first_line_within_s):
            while not read.strip() and len(read) < MAX_FIRST_LINE:
                try:
                    read += await reader.readuntil(b"\n")
                except asyncio.IncompleteReadError as error:
                    return read + error.partial
                except asyncio.LimitOverrunError:
                    return read + await reader.read(MAX_FIRST_LINE + 1)
        return read

    def _is_refused(self, line: bytes) -> bool:
        reason = refusal(line)
        if not reason:
            return False
        suppressed = self._refusals.admit(self.clock())
        if suppressed is not None:
            said = escaped(line.strip()[:MAX_TEXT_LOGGED].decode("utf-8", "replace"))
            log.warning("runtime_relay.refused", reason=reason, line=said, suppressed=suppressed)
        return True

    async def _relay(self, line: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Send the first line to HAProxy, then pass bytes on in both directions until HAProxy closes its half."""
        responses, commands = await asyncio.open_unix_connection(self.path)
        try:
            commands.write(line)
            sending = asyncio.create_task(self._pass_on(reader, commands, writer))
            try:
                await self._pass_on(responses, writer, writer)
            finally:
                sending.cancel()
                await asyncio.gather(sending, return_exceptions=True)
        finally:
            commands.transport.abort()

    async def _pass_on(
        self, source: asyncio.StreamReader, target: asyncio.StreamWriter, client: asyncio.StreamWriter
    ) -> None:
        target.transport.set_write_buffer_limits(high=0)  # `drain` then waits until the kernel has taken all bytes
        while chunk := await source.read(CHUNK):
            self._note_activity(client)
            target.write(chunk)
            async with asyncio.timeout(self.limits.stalled_after_s):
                await target.drain()
        target.write_eof()
